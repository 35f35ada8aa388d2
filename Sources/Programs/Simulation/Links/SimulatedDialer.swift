import AMQP
import AMQPServer
import Links
import Primitives

/// Connects the links of one process to other nodes of the simulated cluster, which stand in for another broker.
///
/// The host `node-2` is node 2. The host `foreign-2` is the same node, but the link's capability is hidden from it, so
/// it behaves as a broker that is not Warren.
final class SimulatedDialer: LinkDialer {
    private unowned let process: SimulatedProcess
    private unowned let workload: LinkWorkload

    init(_ process: SimulatedProcess, _ workload: LinkWorkload) {
        self.process = process
        self.workload = workload
    }

    func dial(_ uri: LinkURI, for delegate: any LinkSocketDelegate) -> any LinkSocket {
        let name = (uri.host ?? "").split(separator: "-")
        let socket = SimulatedLinkSocket(
            from: process, isForeign: name[0] == "foreign", delay: workload.networkDelay(), for: delegate)
        socket.connect(to: process.simulation.process(NodeID(UInt16(name[1]) ?? 0)))
        workload.sockets.append(socket)
        return socket
    }
}

final class SimulatedLinkSocket: LinkSocket {
    private weak var origin: SimulatedProcess?
    private weak var peer: SimulatedProcess?
    private var delegate: (any LinkSocketDelegate)?
    private var server: SimulatedSocket?
    private let isForeign: Bool
    private let delay: Interval
    /// Whether all data is dropped in both directions, without notice to either side.
    private var isSilent = false
    private var isReading = true
    private var unreadChunks: [Bytes] = []

    init(from origin: SimulatedProcess, isForeign: Bool, delay: Interval, for delegate: any LinkSocketDelegate) {
        self.origin = origin
        self.isForeign = isForeign
        self.delay = delay
        self.delegate = delegate
    }

    var isOpen: Bool { delegate != nil || server != nil }

    func connect(to process: SimulatedProcess?) {
        guard let process else { return fail("connection refused") }
        peer = process
        process.loop(after: delay) { [self, unowned process] in
            guard delegate != nil, let socket = process.clients.openSocket(),
                socket.connect(to: ClientConnection.self, port: 5_672) != nil
            else { return fail("connection refused") }
            server = socket
            socket.onRead = { [weak self] in self?.receiveFromServer(Bytes(copying: $0)) }
            socket.onClose = { [weak self] in
                self?.server.take()?.read()
                if self?.isSilent == false { self?.fail("connection closed") }
            }
            origin?.loop(after: delay) { [self] in delegate?.socketConnected() }
        }
    }

    private func receiveFromServer(_ bytes: Bytes) {
        guard !isSilent else { return }
        origin?.loop(after: delay) { [self] in
            unreadChunks.append(bytes)
            deliver()
        }
    }

    private func deliver() {
        while isReading && !unreadChunks.isEmpty {
            let bytes = unreadChunks.removeFirst()
            // A read may end anywhere within a frame.
            for part in [bytes[0..<bytes.count / 3], bytes[bytes.count / 3..<bytes.count]] where !part.isEmpty {
                part.withUnsafeBytes { delegate?.socketReceived($0) }
            }
        }
    }

    private func fail(_ reason: String) {
        origin?.loop(after: delay) { [self] in delegate.take()?.socketFailed(reason) }
    }

    // MARK: LinkSocket

    func write(_ bytes: UnsafeRawBufferPointer) {
        var outgoingBytes = Array(bytes)
        if isForeign, let capabilityRange = outgoingBytes.firstRange(of: LinkFrame.capability.utf8) {
            outgoingBytes[capabilityRange.lowerBound] = 0x5F
        }
        peer?.loop(after: delay) { [self, outgoingBytes] in
            guard !isSilent, let server else { return }
            server.output.write(outgoingBytes)
            server.flush()
        }
    }

    func setReading(_ isOn: Bool) {
        isReading = isOn
        origin?.loop(after: .zero) { [self] in deliver() }
    }

    func close() {
        delegate = nil
        peer?.loop(after: delay) { [self] in if !isSilent { server.take()?.disconnect() } }
    }

    // MARK: Faults

    /// Drops the data in flight. The link sees a reset after `silence`, and the server after twice that.
    func cut(silence: Interval) {
        isSilent = true
        origin?.loop(after: silence) { [self] in delegate.take()?.socketFailed("connection reset") }
        peer?.loop(after: silence * 2) { [self] in server.take()?.disconnect() }
    }

    func crashed(_ process: SimulatedProcess) {
        guard process === peer else { return }
        server.take()?.disconnect()
        peer = nil
        fail("connection reset")
    }
}
