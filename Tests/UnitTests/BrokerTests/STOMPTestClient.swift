import Gateway
import Primitives
import STOMP
import STOMPServer

/// A STOMP client without a socket.
final class STOMPTestClient: ConnectionTransport {
    struct Frame {
        var command: STOMPCommand
        var headers: [String: String]
        var body: String

        /// The command with the one value that identifies the frame.
        var summary: String {
            let detail = [.receipt: headers["receipt-id"], .error: headers["message"], .message: body][command] ?? nil
            return "\(command.name)" + (detail.map { " " + $0 } ?? "")
        }
    }

    private let cluster: TestCluster
    private var connection: STOMPConnection?
    private var received: [UInt8] = []
    var isWritable = true
    var waitingBytes: Int { received.count }
    private(set) var isReading = true
    private(set) var isClosed = false

    init(_ cluster: TestCluster, node: Int = 1) {
        self.cluster = cluster
        let socketEndpoints = ConnectionEndpoints(
            peerHost: "::1", peerPort: 1, host: "::1", port: 61_613, origin: .loopback)
        connection = cluster[node].gateway.accept(STOMPConnection.self, transport: self, endpoints: socketEndpoints)
    }

    static func open(_ cluster: TestCluster, node: Int = 1, _ headers: String...) -> STOMPTestClient {
        let client = STOMPTestClient(cluster, node: node)
        client.sendBytes(Array(frame("CONNECT", ["accept-version:1.2"] + headers).utf8))
        _ = client.read()
        return client
    }

    static func frame(_ command: String, _ headers: [String], body: String = "") -> String {
        ([command] + headers).joined(separator: "\n") + "\n\n" + body + "\0"
    }

    func send(_ command: String, _ headers: String..., body: String = "") {
        sendBytes(Array(STOMPTestClient.frame(command, headers, body: body).utf8))
    }

    func sendBytes(_ bytes: [UInt8], runsCluster: Bool = true) {
        _ = bytes.withUnsafeBytes { connection?.receive($0) }
        if runsCluster { cluster.run() }
    }

    func disconnect() {
        connection.take()?.disconnected()
        cluster.run()
    }

    /// The frames that the broker has sent since the last call.
    func frames() -> [Frame] {
        cluster.run()
        let parser = STOMPParser()
        parser.version = .v1_2
        var (frames, offset) = ([Frame](), 0)
        received.withUnsafeBytes { bytes in
            while let frame = try? parser.next(bytes, at: &offset) {
                let headers = (0..<frame.headerCount).map(frame.header).map {
                    (String(decoding: $0.name, as: UTF8.self), String(decoding: $0.value, as: UTF8.self))
                }
                let body = String(decoding: frame.body, as: UTF8.self)
                frames.append(
                    Frame(command: frame.command, headers: Dictionary(uniqueKeysWithValues: headers), body: body))
            }
        }
        received.removeFirst(offset)
        return frames
    }

    func read() -> [String] { frames().map(\.summary) }

    func write(_ bytes: UnsafeRawBufferPointer) { received += Array(bytes) }
    func setReading(_ isOn: Bool) { isReading = isOn }

    func close() {
        isClosed = true
        connection.take()?.disconnected()
    }
}
