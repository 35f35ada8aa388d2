import Topology

struct StreamPosition: Equatable {
    /// See `StreamSource.digest` and `StreamSource.filter`.
    var source: Int64
    var filter: Int64
    /// The epoch of the runner that has written it.
    var epoch: UInt64
    /// A random number for one pass through one stream. With an offset, it identifies a record to a Warren target.
    var pass: UInt64
    /// The start in seconds since 1970, until an offset is known; nil if the definition names a fixed position.
    var since: UInt64?
    /// The target has confirmed every record before this offset.
    var next: Int64?
    /// A Warren source's ID for the stream; 0 for other brokers.
    var stream: UInt64 = 0
    /// The record at `next` or the one before it. Rereading it verifies that another broker still has the same stream.
    var landmark: StreamRecord?
    /// Set while no message has shown whether the source is a stream. Such a position only remembers the start.
    var isTentative = false

    var stored: TopologyValue {
        .table([
            "source": .int(source), "filter": .int(filter), "epoch": .int(Int64(bitPattern: epoch)),
            "pass": .int(Int64(bitPattern: pass)), "stream": .int(Int64(bitPattern: stream)),
            "since": since.map { .timestamp($0) } ?? .void, "next": next.map { .int($0) } ?? .void,
            "landmark": landmark.map { .list([.int($0.offset), .int(Int64($0.checksum))]) } ?? .void,
            "tentative": .bool(isTentative),
        ])
    }
}

extension StreamPosition {
    init?(_ stored: TopologyValue?) {
        guard case .table(let fields)? = stored, case .int(let source)? = fields["source"],
            case .int(let filter)? = fields["filter"], case .int(let epoch)? = fields["epoch"],
            case .int(let pass)? = fields["pass"], case .int(let stream)? = fields["stream"]
        else { return nil }
        self.init(
            source: source, filter: filter, epoch: UInt64(bitPattern: epoch), pass: UInt64(bitPattern: pass),
            stream: UInt64(bitPattern: stream))
        isTentative = fields["tentative"] == .bool(true)
        if case .timestamp(let seconds)? = fields["since"] { since = seconds }
        // The JSON of a backup has no timestamps.
        if case .int(let seconds)? = fields["since"] { since = UInt64(clamping: seconds) }
        if case .int(let offset)? = fields["next"] { next = offset }
        if case .list(let parts)? = fields["landmark"], case .int(let offset)? = parts.first,
            case .int(let checksum)? = parts.last
        {
            landmark = StreamRecord(offset: offset, checksum: UInt32(clamping: checksum))
        }
    }
}
