import Gateway
import Primitives
import STOMP
import STOMPServer

/// A mover's STOMP 1.2 connection, with cumulative or individual acknowledgements. Every failure ends it.
final class STOMPMoverConnection: MoverConnection {
    let socket: SimulatedSocket
    let gateway: GatewayConnection
    var onEvent: (MoverEvent) -> Void = { _ in }
    let hasDetachedLink = false
    let keepsJobsAfterRollback = true
    private let parser = STOMPParser()
    private var random: SeededRandom

    private var simulation: Simulation { socket.process.simulation }

    init?(_ socket: SimulatedSocket, seed: UInt64) {
        guard let adapter = socket.connect(to: STOMPConnection.self, port: 61_613) else { return nil }
        self.socket = socket
        gateway = adapter.gatewayConnection
        random = SeededRandom(seed: seed)
        socket.onRead = { [weak self] in self?.decode($0) }
        parser.version = .v1_2
        write(.connect, [("accept-version", "1.2"), ("host", "/"), ("login", "guest"), ("passcode", "guest")])
        write(
            .subscribe,
            [
                ("destination", "/amq/queue/\(TransactionWorkload.jobs)"), ("id", "jobs"),
                ("ack", random.pick("client", "client-individual")),
                ("prefetch-count", "\(TransactionalMover.prefetch)"),
            ])
    }

    func request(jobs: Int) {}

    func begin() { write(.begin, [("transaction", "t"), ("receipt", "begin")]) }

    func send(_ body: Bytes, to queue: String, flaw: ResultFlaw?) {
        let prefix = flaw == .invalidAddress ? "/exchange/missing/" : "/amq/queue/"
        write(.send, [("destination", prefix + queue), ("transaction", "t")], body: body)
    }

    func accept(_ delivery: String) { write(.ack, [("id", delivery), ("transaction", "t")]) }

    func end(commits: Bool) {
        write(commits ? .commit : .abort, [("transaction", "t"), ("receipt", commits ? "commit" : "abort")])
    }

    private func write(_ command: STOMPCommand, _ headers: [(StaticString, String)], body: Bytes = Bytes()) {
        guard socket.process.isAlive else { return }
        var writer = ByteWriter()
        writer.writeSTOMP(command)
        for (name, value) in headers { writer.writeSTOMPHeader(name, value, .v1_2) }
        body.withUnsafeBytes { writer.writeSTOMPBody($0) }
        socket.sendInChunks(writer.take().toArray()) { [weak self] in self?.random.next(below: $0) ?? 0 }
    }

    private func decode(_ buffer: UnsafeRawBufferPointer) {
        var offset = 0
        do throws(STOMPSyntaxError) {
            while let frame = try parser.next(buffer, at: &offset) { receive(frame) }
        } catch {
            simulation.fail("frames", "\(socket.process.node) wrote an invalid frame to a mover: \(error.text)")
        }
    }

    private func receive(_ frame: STOMPFrame) {
        switch (frame.command, frame.string("receipt-id")) {
        case (.message, _):
            let id = frame.string("ack") ?? ""
            let isRedelivered = frame.string("redelivered") == "true"
            onEvent(.delivered(delivery: id, isRedelivered: isRedelivered, body: Bytes(copying: frame.body)))
        case (.receipt, "begin"): onEvent(.begun)
        case (.receipt, "abort"): onEvent(.ended(.rolledBack))
        case (.receipt, "commit"):
            simulation.coverage.add(.moveOverSTOMP)
            onEvent(.ended(.committed))
        case (.error, _):
            let text = String(decoding: frame.body, as: UTF8.self)
            if text.contains("unknown delivery tag") { simulation.fail("no surprise", "a mover was told: \(text)") }
            if text.contains("in time") { simulation.coverage.add(.moveTimeout) }
            onEvent(.closed(failsCommit: text.contains("partial tx") || text.contains("the transaction")))
        default: break
        }
    }
}
