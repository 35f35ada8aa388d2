/// Never-delivered messages of one group, in log order. The first run is stored inline, and each further run takes
/// about five bytes of varints, so a group with one waiting message allocates nothing.
struct BacklogPage: Sendable {
    /// Consecutive messages of one log entry, with the attributes that a message has before its first delivery.
    struct Run: Sendable {
        var first = Position(rawValue: 0)
        var expiry = MessageState.never
        var length: UInt32 = 0
        var count: UInt16 = 0
        var priority = ReadySet.defaultPriority

        var end: Position { first.advanced(by: Int(count)) }

        @inline(__always)
        func messages(of group: UInt32) -> MessageRun {
            var state = MessageState(expiry: expiry, length: length, priority: priority)
            state.group = group
            return MessageRun(first: first, count: count, state: state)
        }
    }

    /// The first run. Its count is 0 if the page is empty.
    private(set) var head = Run()
    /// The position after the last message.
    private(set) var end = Position(rawValue: 0)
    private var lastExpiry = MessageState.never
    /// The runs after `head`, from `offset` on, each relative to the one before.
    private var bytes: [UInt8] = []
    private var offset = 0

    /// Pages are kept short, because removing a message from the middle rewrites its page.
    var isFull: Bool { bytes.count - offset >= 448 }
    var isOverfull: Bool { bytes.count - offset >= 800 }

    /// Appends messages, which must follow all earlier ones in log order.
    mutating func append(_ messages: MessageRun) {
        let state = messages.state
        let run = Run(
            first: messages.first, expiry: state.expiry, length: state.length, count: messages.count,
            priority: state.priority)
        if head.count == 0 {
            head = run
        } else {
            let hasPriority = run.priority != ReadySet.defaultPriority
            let expiryDelta = Int64(bitPattern: run.expiry &- lastExpiry)
            write(run.first.rawValue &- end.rawValue)
            write(UInt64(run.count) << 2 | (hasPriority ? 1 : 0) | (expiryDelta != 0 ? 2 : 0))
            write(UInt64(run.length))
            if hasPriority { write(UInt64(run.priority)) }
            if expiryDelta != 0 { write(UInt64(bitPattern: expiryDelta << 1 ^ expiryDelta >> 63)) }
        }
        end = run.end
        lastExpiry = run.expiry
    }

    /// Removes up to `head.count` messages.
    mutating func removeFirst(_ count: UInt16) {
        head.first = head.first.advanced(by: Int(count))
        head.count -= count
        guard head.count == 0, offset < bytes.count else { return }
        var next = offset
        head = run(after: head, at: &next)
        offset = next
        if offset >= 256 && offset > bytes.count / 2 {
            bytes = Array(bytes[offset...])
            offset = 0
        }
    }

    func forEach(_ visit: (Run) -> Void) {
        guard head.count > 0 else { return }
        var current = head
        var next = offset
        visit(current)
        while next < bytes.count {
            current = run(after: current, at: &next)
            visit(current)
        }
    }

    private func run(after previous: Run, at offset: inout Int) -> Run {
        var run = Run(first: Position(rawValue: previous.end.rawValue &+ read(at: &offset)), expiry: previous.expiry)
        let flags = read(at: &offset)
        run.count = UInt16(flags >> 2)
        run.length = UInt32(read(at: &offset))
        if flags & 1 != 0 { run.priority = UInt8(read(at: &offset)) }
        if flags & 2 != 0 {
            let expiryDelta = read(at: &offset)
            run.expiry &+= expiryDelta >> 1 ^ (0 &- (expiryDelta & 1))
        }
        return run
    }

    private mutating func write(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }

    private func read(at offset: inout Int) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            let byte = bytes[offset]
            offset += 1
            value |= UInt64(byte & 0x7f) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
    }
}
