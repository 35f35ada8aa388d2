import Primitives

/// The commands of a transaction that needs several log entries, from its first batch until its `commit`. They have no
/// effect before that, and end with their session. The bodies stay in the log.
struct StagedTransaction: Sendable {
    /// Consecutive messages of one log entry.
    struct Part: Sendable {
        var messages: MessageRun
        /// The headers of their enqueue commands.
        var headers: [UInt8]
    }

    static let marker: UInt8 = 0x58

    let session: SessionID
    private(set) var parts: [Part] = []
    /// The headers of the staged settlements; nil while the session's settlements take effect at once.
    var settlements: [UInt8]?

    init(session: SessionID) { self.session = session }

    var messageCount: Int { parts.reduce(0) { $0 + Int($1.messages.count) } }
    var approximateSnapshotSize: Int { parts.reduce(12 + (settlements?.count ?? 0)) { $0 + 8 + $1.headers.count } }

    mutating func add(_ first: Position, count: Int, header: UnsafeRawBufferPointer) {
        guard let last = parts.last?.messages, last.end == first, last.first.index == first.index else {
            let messages = MessageRun(first: first, count: UInt16(count), state: .plain)
            return parts.append(Part(messages: messages, headers: Array(header)))
        }
        parts[parts.count - 1].messages.count += UInt16(count)
        parts[parts.count - 1].headers += header
    }
}

extension StagedTransaction.Part {
    /// Visits the enqueue commands, each with the position of its first message and the headers that it refers to.
    func forEach(_ visit: (EnqueueRun, Position, UnsafeRawBufferPointer) -> Void) {
        headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            var position = messages.first
            while case .enqueue(let run)? = try? reader.next() {
                visit(run, position, headers)
                position = position.advanced(by: run.count)
            }
        }
    }
}

extension Command {
    /// Whether a transaction can include the command among its settlements.
    var isSettlement: Bool {
        switch self {
        case .settle, .return, .discard, .postpone, .annotate: true
        default: false
        }
    }
}

extension EnqueueRun {
    /// Whether the queue can store or refuse the messages with their transaction. Moves, links and dead letters need
    /// an outcome for each message.
    func canBeStaged(_ headers: UnsafeRawBufferPointer) -> Bool {
        options.isStaged && options.isInTransaction && !options.mustFit && !options.isLinked && !options.isDeadLetter
            && floorOffset == 0 && job(in: headers)?.action != .move
    }
}

// MARK: - Snapshots

extension StagedTransaction {
    func encode(into writer: inout ByteWriter) {
        writer.write(StagedTransaction.marker)
        session.encode(into: &writer)
        writer.writeVarint(UInt64(parts.count))
        var index: UInt64 = 0
        for part in parts {
            part.messages.encode(after: &index, into: &writer)
            writer.writeLengthPrefixed(Bytes(part.headers))
        }
        writer.write((settlements == nil ? 0 : 1) as UInt8)
        if let settlements { writer.writeLengthPrefixed(Bytes(settlements)) }
    }

    /// Reads what follows the marker.
    init(decoding reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        session = try SessionID(decoding: &reader)
        var index: UInt64 = 0
        for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize + 1)) {
            let messages = try decoder.run(after: &index, &reader)
            let headers = try reader.readLengthPrefixed(limit: .max)
            let count = try Self.commandCount(in: headers) {
                if case .enqueue(let run) = $0 { run.canBeStaged(headers) } else { false }
            }
            guard count == messages.count, messages.state == .plain else { throw .invalid("staged messages") }
            parts.append(Part(messages: messages, headers: Array(headers)))
        }
        guard try reader.readFlags(below: 2) != 0 else { return }
        let headers = try reader.readLengthPrefixed(limit: .max)
        _ = try Self.commandCount(in: headers) { $0.isSettlement }
        settlements = Array(headers)
    }

    private static func commandCount(
        in headers: UnsafeRawBufferPointer, allowing isAllowed: (Command) -> Bool
    ) throws(DecodingFailure) -> Int {
        var reader = CommandReader(headers)
        var count = 0
        while let command = try reader.next() {
            guard isAllowed(command) else { throw .invalid("staged command") }
            count += command.count
        }
        return count
    }
}
