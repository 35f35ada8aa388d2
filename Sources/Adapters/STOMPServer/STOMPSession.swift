import Gateway
import Logging
import Primitives
import STOMP
import Topology

/// Executes the frames of a client that has logged in, on one gateway channel.
///
/// Every SEND is published with a confirm, with or without a receipt, so that no refusal goes unreported.
final class STOMPSession: AdapterChannel {
    /// The most queue names that are remembered as declared. Forgetting one only costs another declaration.
    private static let maxDeclaredQueues = 1_024

    let id: String
    let channel: GatewayChannel
    let connection: STOMPConnection
    /// Whether a frame in a transaction gets its receipt when it is recorded, instead of when it is stored.
    var sendsReceiptsBeforeCommit = false
    private let publisher: Publisher
    private lazy var consumers = STOMPSubscriptions(self)
    private var receipts = PendingReceipts()
    private var properties = ByteWriter()
    /// The destination of the previous SEND, so that a run of frames is parsed and declared once. It is valid
    /// for one generation of the topology, because its queue may be deleted.
    private var lastTarget: (header: Bytes, generation: UInt64, exchange: String, key: String)?
    /// The names of the declared queues, by the name that the client used, which may contain line ends.
    private var declaredQueues: [Bytes: String] = [:]
    /// Continues a COMMIT, DISCONNECT or SEND once all earlier publishes are confirmed.
    private var afterConfirms: (() -> Void)?
    private var firstRefused: (tag: UInt64, reason: String)?
    private var hasEnded = false

    init(_ channel: GatewayChannel, connection: STOMPConnection) {
        self.channel = channel
        self.connection = connection
        id = connection.gatewayConnection.gateway.uniqueName("session-")
        publisher = channel.publisher
        publisher.confirms.mode = .confirming
        publisher.confirms.refusesForDeletedTransientQueues = false
        channel.adapter = self
    }

    var operations: Operations { Operations(on: channel) { [self] in !hasEnded } }

    /// - Returns: false if the frame must be executed again, after an operation that it has started.
    func execute(_ frame: STOMPFrame) throws(STOMPFailure) -> Bool {
        switch frame.command {
        case .send: return try send(frame)
        case .ack, .nack: try consumers.acknowledge(frame)
        case .subscribe: try consumers.subscribe(frame)
        case .unsubscribe: try consumers.unsubscribe(frame)
        case .begin, .commit, .abort: try controlTransaction(frame)
        case .disconnect: disconnect(frame)
        case .connect, .stomp: throw STOMPFailure("Illegal command", "The connection is already logged in")
        case .connected, .message, .receipt, .error:
            throw STOMPFailure("Bad command", "Only a server sends \(frame.command.name)")
        }
        return true
    }

    // MARK: Sending

    private func send(_ frame: STOMPFrame) throws(STOMPFailure) -> Bool {
        guard !receipts.isFull else {
            connection.begin(frame)
            whenConfirmed { [connection] in connection.finish(sendsReceipt: false) }
            return false
        }
        guard !publisher.mustSuspend else {
            connection.suspend(frame, of: self)
            return false
        }
        let transaction = try openTransaction(of: frame)
        guard let target = try target(of: frame) else { return false }
        var replyQueue: String?
        if let replyTo = frame["reply-to"], replyTo.starts(with: Destination.temporaryPrefix.utf8) {
            replyQueue = consumers.replyQueue(String(decoding: replyTo, as: UTF8.self), for: frame)
            guard replyQueue != nil else { return false }
        }
        try HeaderMapping.encode(frame, replyTo: replyQueue, into: &properties)
        if let transaction {
            let encoded = properties.withUnsafeBytes { Bytes(copying: $0) }
            let body = Bytes(copying: frame.body)
            try record(
                .publish(exchange: target.exchange, key: target.key, properties: encoded, body: body), frame,
                transaction)
            return true
        }
        if let receipt = frame["receipt"] { receipts.append(receipt, tag: publisher.confirms.nextNumber) }
        publisher.confirms.expectsConfirms = frame["receipt"] != nil
        let continuation = try mappingRefusal { () throws(Refusal) in
            try properties.withUnsafeBytes { encoded throws(Refusal) in
                try publisher.publishInPlace(frame.body, to: target.exchange, key: target.key, properties: encoded)
            }
        }
        if let continuation {
            connection.begin(frame)
            if connection.gatewayConnection.mustAwaitAlarm, frame["receipt"] != nil {
                connection.letAcknowledgementsPass(of: self)
            }
            continuation { [connection] in connection.finish($0, sendsReceipt: false) }
        }
        return true
    }

    /// Returns where a SEND is published, or nil if its queue is being declared first.
    private func target(of frame: STOMPFrame) throws(STOMPFailure) -> (exchange: String, key: String)? {
        let header = frame["destination"]
        let generation = connection.gatewayConnection.gateway.topologyGeneration
        if let lastTarget, lastTarget.generation == generation, let header,
            lastTarget.header.withUnsafeBytes({ $0.elementsEqual(header) })
        {
            return (lastTarget.exchange, lastTarget.key)
        }
        let destination = try Destination(frame, topicExchange: connection.options.topicExchange)
        if case .queue(let name) = destination,
            declaredQueues[Bytes(name)].map(channel.access.hasQueue) != true,
            let request = try destination.queueRequest(frame, connection.gatewayConnection.gateway)
        {
            connection.begin(frame)
            operations.declare(request) { [self] result in
                switch result {
                case .failure(let refusal): return connection.finish(refusal)
                case .success(let queue): noteDeclared(queue.record.name, as: name)
                }
                connection.finish(sendsReceipt: false)
            }
            return nil
        }
        let address = destination.address
        lastTarget = header.map { (Bytes(copying: $0), generation, address.exchange, address.key) }
        return address
    }

    func noteDeclared(_ queue: String, as name: String) {
        if declaredQueues.count >= STOMPSession.maxDeclaredQueues { declaredQueues = [:] }
        declaredQueues[Bytes(name)] = queue
    }

    func confirmsAreDue() { connection.gatewayConnection.markDirty() }

    /// Writes the receipts of confirmed publishes, in order, and fails the connection if a queue has refused one.
    func processConfirms() {
        guard channel.transaction == nil else { return }
        if let refused = writeReceipts() {
            return connection.fail(
                STOMPFailure("Message refused", refused.reason), receipt: receipts.id(of: refused.tag))
        }
        if publisher.confirms.unconfirmed == 0 { afterConfirms.take()?() }
    }

    /// - Returns: the first refused publish. No receipt is written for it or for later ones.
    private func writeReceipts() -> (tag: UInt64, reason: String)? {
        publisher.confirms.take { answer in
            guard case .refused(let reason) = answer.outcome, answer.tags.lowerBound < firstRefused?.tag ?? .max else {
                return
            }
            firstRefused = (answer.tags.lowerBound, reason.description)
        }
        let isEarly = connection.gatewayConnection.gateway.planted(.receiptBeforeConfirm)
        let limit = isEarly ? publisher.confirms.nextNumber : publisher.confirms.oldestUnconfirmed
        receipts.take(below: min(limit, firstRefused?.tag ?? .max), connection.writeReceipt)
        return firstRefused
    }

    private func whenConfirmed(_ action: @escaping () -> Void) {
        afterConfirms = action
        processConfirms()
    }

    // MARK: Transactions

    /// Returns the transaction that a frame belongs to, which must be open.
    func openTransaction(of frame: STOMPFrame) throws(STOMPFailure) -> Bytes? {
        guard let header = frame["transaction"] else { return nil }
        let name = Bytes(copying: header)
        guard channel.namedTransactions.isOpen(name) else {
            throw STOMPFailure("Bad transaction", "Invalid transaction identifier: '\(String(decoding: name))'")
        }
        return name
    }

    /// Adds a frame's effect to a transaction. Its receipt follows the commit's, unless `sendsReceiptsBeforeCommit`.
    func record(_ step: NamedTransactions.Step, _ frame: STOMPFrame, _ transaction: Bytes) throws(STOMPFailure) {
        let receipt = sendsReceiptsBeforeCommit ? nil : frame["receipt"].map { Bytes(copying: $0) }
        try mappingRefusal { () throws(Refusal) in
            try channel.namedTransactions.add(step, receipt: receipt, to: transaction)
        }
        if sendsReceiptsBeforeCommit { frame["receipt"].map(connection.writeReceipt) }
    }

    private func controlTransaction(_ frame: STOMPFrame) throws(STOMPFailure) {
        guard let name = frame["transaction"].map({ Bytes(copying: $0) }) else {
            throw STOMPFailure("Missing transaction", "\(frame.command.name) must include a 'transaction' header")
        }
        let transactions = channel.namedTransactions
        if frame.command == .begin {
            guard !transactions.isOpen(name) else {
                throw STOMPFailure("Bad transaction", "The transaction '\(String(decoding: name))' is already open")
            }
            try mappingRefusal { () throws(Refusal) in try transactions.begin(name) }
        } else {
            _ = try openTransaction(of: frame)
        }
        if frame.command == .abort { transactions.abort(name) }
        guard frame.command == .commit else { return frame["receipt"].map(connection.writeReceipt) ?? () }
        connection.begin(frame)
        whenConfirmed { [connection] in
            transactions.commit(name) { result in
                switch result {
                case .failure(let refusal): connection.finish(refusal)
                case .success(let receipts):
                    connection.finish { for id in receipts { id.withUnsafeBytes(connection.writeReceipt) } }
                }
            }
        }
    }

    // MARK: Ending

    /// The receipt of a DISCONNECT means that all earlier messages and acknowledgements are stored, and that the other
    /// deliveries are requeued.
    private func disconnect(_ frame: STOMPFrame) {
        connection.begin(frame)
        let close = { [connection] in
            connection.gatewayConnection.log("connection closed by its client")
            connection.finish { connection.close(isOrderly: true) }
        }
        guard frame["receipt"] != nil else { return whenConfirmed(close) }
        whenConfirmed { [self] in
            channel.whenCommitted { [self] in
                end(isOrderly: true)
                channel.closing.whenDone(close)
            }
        }
    }

    func fail(_ refusal: Refusal) { connection.fail(STOMPFailure(refusal)) }

    func end(isOrderly: Bool) {
        guard !hasEnded else { return }
        if channel.transaction == nil { _ = writeReceipts() }
        hasEnded = true
        afterConfirms = nil
        consumers.end()
        channel.end(isOrderly: isOrderly)
    }
}
