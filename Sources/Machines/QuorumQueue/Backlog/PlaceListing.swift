import Primitives

/// Lists messages by their places: a replacement stands where the job stood that it replaced, and any other message at
/// its own ID. A copy of the queue that is made in this order delivers like the original.
public struct PlaceListing: Sendable {
    /// It can be empty although `next` is set.
    public private(set) var ranges: [ListedRange] = []
    /// The place after which the next listing begins; nil at the end.
    public private(set) var next: MessageID?

    /// Examines at most `limit` replacements and `limit` other messages.
    ///
    /// - Parameter end: the highest ID to list, so that later replacements are left out like all later messages.
    public init(_ status: MessageStatus, of machine: QueueMachine, after start: MessageID, end: MessageID, limit: Int) {
        let places = machine.backlog.ready.places
        var heirs: [InheritedPlaces.Heir] = []
        places.byPlace.scan(from: places.byPlace.search { $0.place > Position(start) }) {
            heirs.append($0)
            return heirs.count < limit
        }
        let byID = machine.messages(status, after: start, limit: limit)
        // Beyond the end of a full list, the other one could overtake its messages.
        var last = Position(end)
        if heirs.count == limit { last = min(last, heirs[limit - 1].place) }
        if let final = byID.last, byID.reduce(0, { $0 + $1.ordinals.count }) == limit {
            last = min(last, final.first.advanced(by: final.ordinals.count - 1))
        }
        for var range in byID where range.first <= last {
            if range.index == last.index { range.ordinals = range.ordinals.clamped(to: 0..<Int(last.ordinal) + 1) }
            places.split(range.ordinals, of: range.index) { ordinals, place in
                range.ordinals = ordinals
                if place == nil { ranges.append(range) }
            }
        }
        let wanted = heirs.filter { $0.place <= last && $0.position <= Position(end) }
        for var range in machine.messages(status, among: wanted.map(\.position.messageID)) {
            range.place = machine.backlog.place(of: range.first.messageID)
            ranges.append(range)
        }
        ranges.sort { $0.place ?? $0.first.messageID < $1.place ?? $1.first.messageID }
        next = last < Position(end) ? last.messageID : nil
    }
}
