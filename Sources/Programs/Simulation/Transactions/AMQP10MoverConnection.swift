import AMQP10
import AMQP10Server
import Gateway
import Primitives

/// A mover's AMQP 1.0 connection. Its coordinator, its receiver and its sender each draw one of three sessions.
///
/// Like Qpid JMS, the client ignores the outcomes of a transaction's messages, and commits even after a link detaches.
final class AMQP10MoverConnection: MoverConnection {
    private enum Role: UInt32, CaseIterable { case coordinator, receiver, sender }

    private static let window: UInt32 = 1 << 30
    private static let frameSize = 16 << 10

    let socket: SimulatedSocket
    let gateway: GatewayConnection
    var onEvent: (MoverEvent) -> Void = { _ in }
    private(set) var hasDetachedLink = false
    /// If this is set, the client leaves its deliveries unsettled until the commit.
    let keepsJobsAfterRollback: Bool
    private var random: SeededRandom
    private let channels: [UInt16]
    private var nextDeliveryIDs: [UInt32] = [0, 0, 0]
    /// The sending links that have no credit yet. No job is requested before they have.
    private var awaitingCredit: Set<UInt32> = [Role.coordinator.rawValue, Role.sender.rawValue]
    private var receivedCount: UInt32 = 0
    private var transaction = Bytes()
    /// The unanswered message to the coordinator.
    private var pendingControl: (id: UInt32, commits: Bool)?

    private var simulation: Simulation { socket.process.simulation }

    init?(_ socket: SimulatedSocket, seed: UInt64) {
        guard let adapter = socket.connect(to: AMQP10Connection.self, port: 5_672) else { return nil }
        var random = SeededRandom(seed: seed)
        channels = random.pick([0, 0, 0], [0, 1, 1], [0, 1, 2], [0, 0, 1], [0, 1, 0])
        keepsJobsAfterRollback = random.oneIn(2)
        self.socket = socket
        self.random = random
        gateway = adapter.gatewayConnection
        socket.onRead = { [weak self] in self?.decode($0) }
        var writer = ByteWriter()
        writer.write(AMQP10ProtocolHeader.amqp.bytes)
        writer.write(AMQP10Frame.performative(.open(.init(containerID: "mover-\(seed)")), channel: 0))
        let begin = Performative.Begin(nextOutgoingID: 0, incomingWindow: Self.window, outgoingWindow: Self.window)
        for channel in Set(channels).sorted() {
            writer.write(AMQP10Frame.performative(.begin(begin), channel: channel))
        }
        transmit(&writer)
        for role in Role.allCases { attach(role, name: "\(role)-\(seed)") }
    }

    private func channel(of role: Role) -> UInt16 { channels[Int(role.rawValue)] }

    private func attach(_ role: Role, name: String) {
        var request = Performative.Attach.sender(name: name, to: nil)
        switch role {
        case .coordinator: request.target = .coordinator(capabilities: ["amqp:local-transactions"])
        case .receiver: request = .receiver(name: name, from: "/queues/\(TransactionWorkload.jobs)")
        case .sender: break
        }
        request.handle = role.rawValue
        if role != .receiver { request.initialDeliveryCount = 0 }
        write(.attach(request), as: role)
    }

    // MARK: Operations

    func request(jobs: Int) {
        var flow = Performative.Flow(
            nextIncomingID: 0, incomingWindow: Self.window, nextOutgoingID: 0, outgoingWindow: Self.window)
        var link = Performative.Flow.Link(handle: Role.receiver.rawValue)
        link.deliveryCount = receivedCount
        link.credit = UInt32(jobs)
        flow.link = link
        write(.flow(flow), as: .receiver)
    }

    func begin() { sendControl(0x31, [], commits: false) }

    func send(_ body: Bytes, to queue: String, flaw: ResultFlaw?) {
        var message = ByteWriter()
        message.writeAMQP10Descriptor(.properties)
        message.writeAMQP10(.list([.null, .null, flaw == .invalidAddress ? .null : .string("/queues/\(queue)")]))
        message.writeAMQP10Descriptor(.data)
        message.writeAMQP10(.binary(body))
        transfer(message.take(), as: .sender, state: .transactional(transaction: transaction, outcome: nil))
    }

    func accept(_ delivery: String) {
        guard let id = UInt32(delivery) else { return }
        let disposition = Performative.Disposition(
            role: .receiver, first: id, last: id, isSettled: !keepsJobsAfterRollback,
            state: .transactional(transaction: transaction, outcome: .accepted))
        write(.disposition(disposition), as: .receiver)
    }

    func end(commits: Bool) { sendControl(0x32, [.binary(transaction), .boolean(!commits)], commits: commits) }

    // MARK: Sending

    /// Sends `declare` (0x31) or `discharge` (0x32).
    private func sendControl(_ descriptor: UInt64, _ fields: [AMQP10Value], commits: Bool) {
        var message = ByteWriter()
        message.writeAMQP10Descriptor(.value)
        message.writeAMQP10(.described(descriptor: .ulong(descriptor), .list(fields)))
        pendingControl = (nextDeliveryIDs[Int(channel(of: .coordinator))], commits)
        transfer(message.take(), as: .coordinator, state: nil)
    }

    private func transfer(_ message: Bytes, as role: Role, state: DeliveryState?) {
        let channel = channel(of: role)
        var transfer = Transfer(handle: role.rawValue)
        var writer = ByteWriter()
        transfer.deliveryID = nextDeliveryIDs[Int(channel)]
        transfer.messageFormat = 0
        transfer.state = state
        nextDeliveryIDs[Int(channel)] += 1
        message.withUnsafeBytes { payload in
            var rest = payload
            repeat {
                rest = writer.write(transfer, payload: rest, channel: channel, maximumSize: Self.frameSize)
            } while !rest.isEmpty
        }
        transmit(&writer)
    }

    private func write(_ performative: Performative, as role: Role) {
        var writer = ByteWriter()
        writer.write(AMQP10Frame.performative(performative, channel: channel(of: role)))
        transmit(&writer)
    }

    private func transmit(_ writer: inout ByteWriter) {
        guard socket.process.isAlive else { return }
        socket.sendInChunks(writer.take().toArray()) { [weak self] in self?.random.next(below: $0) ?? 0 }
    }

    // MARK: Receiving

    private func decode(_ buffer: UnsafeRawBufferPointer) {
        var offset = buffer.starts(with: AMQP10ProtocolHeader.amqp.bytes) ? AMQP10ProtocolHeader.size : 0
        while offset < buffer.count {
            let rest = UnsafeRawBufferPointer(rebasing: buffer[offset...])
            guard let size = try? AMQP10Frame.size(in: rest), size <= rest.count,
                let frame = try? AMQP10Frame(UnsafeRawBufferPointer(rebasing: rest[..<size]))
            else { return simulation.fail("frames", "\(socket.process.node) wrote an invalid frame to a mover") }
            offset += size
            receive(frame)
        }
    }

    private func receive(_ frame: AMQP10Frame) {
        switch frame {
        case .transfer(let transfer, let payload, _):
            guard let id = transfer.deliveryID, let message = try? AMQP10Message(payload),
                case .data(let body) = message.body
            else { return simulation.fail("no invention", "a mover got a message that was not published") }
            receivedCount += 1
            let isRedelivered = message[.firstAcquirer] != .boolean(true)
            onEvent(.delivered(delivery: "\(id)", isRedelivered: isRedelivered, body: Bytes(copying: body)))
        case .performative(.flow(let flow), _):
            guard let link = flow.link, link.credit ?? 0 > 0, awaitingCredit.remove(link.handle) != nil else { return }
            if awaitingCredit.isEmpty { request(jobs: TransactionalMover.prefetch) }
        case .performative(.disposition(let disposition), let channel):
            guard disposition.role == .receiver, channel == self.channel(of: .coordinator),
                disposition.first == pendingControl?.id, let commits = pendingControl.take()?.commits
            else { return }
            handleAnswer(disposition.state, commits: commits)
        case .performative(.detach(let handle, _, let error), _):
            if error?.condition == "amqp:link:detach-forced" { simulation.coverage.add(.moveTimeout) }
            hasDetachedLink = true
            if handle == Role.coordinator.rawValue { onEvent(.closed(failsCommit: false)) }
        case .performative(.end, _), .performative(.close, _): onEvent(.closed(failsCommit: false))
        default: break
        }
    }

    private func handleAnswer(_ state: DeliveryState?, commits: Bool) {
        switch state {
        case .declared(let id)?:
            transaction = id
            onEvent(.begun)
        case .accepted?:
            if commits { simulation.coverage.add(Set(channels).count > 1 ? .moveAcrossSessions : .moveInOneSession) }
            onEvent(.ended(commits ? .committed : .rolledBack))
        case .rejected(let error)?:
            onEvent(.ended(error?.condition == "amqp:transaction:rollback" ? .rolledBack : .failed))
        default: simulation.fail("frames", "\(socket.process.node) answered a mover's request without an outcome")
        }
    }
}
