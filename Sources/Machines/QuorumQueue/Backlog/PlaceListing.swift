import Primitives

/// One page of messages, ordered by *place*. A message that replaced a job takes that job's place; any other message's
/// place is its own ID. A copy of the queue that is made in this order delivers in the same order as the original.
public struct PlaceListing: Sendable {
    /// The page's messages. The page can be empty although `next` is set.
    public private(set) var ranges: [ListedRange] = []
    /// The place after which the next page begins; nil on the last page.
    public private(set) var next: MessageID?

    /// Examines at most `limit` replacements and `limit` other messages.
    ///
    /// - Parameter end: The highest ID to list. Newer messages are omitted, even if they inherited an earlier place.
    public init(_ status: MessageStatus, of machine: QueueMachine, after start: MessageID, end: MessageID, limit: Int) {
        let places = machine.backlog.ready.places
        var replacements: [InheritedPlaces.Replacement] = []
        places.byPlace.scan(from: places.byPlace.search { $0.place > Position(start) }) {
            replacements.append($0)
            return replacements.count < limit
        }
        let rangesByID = machine.messages(status, after: start, limit: limit)
        // If either list was cut off at `limit`, end the page there; otherwise its remaining messages would be skipped.
        var last = Position(end)
        if replacements.count == limit { last = min(last, replacements[limit - 1].place) }
        if let final = rangesByID.last, rangesByID.reduce(0, { $0 + $1.ordinals.count }) == limit {
            last = min(last, final.first.advanced(by: final.ordinals.count - 1))
        }
        for var range in rangesByID where range.first <= last {
            if range.index == last.index { range.ordinals = range.ordinals.clamped(to: 0..<Int(last.ordinal) + 1) }
            places.split(range.ordinals, of: range.index) { ordinals, place in
                range.ordinals = ordinals
                if place == nil { ranges.append(range) }
            }
        }
        let replacementsOnPage = replacements.filter { $0.place <= last && $0.position <= Position(end) }
        for var range in machine.messages(status, among: replacementsOnPage.map(\.position.messageID)) {
            range.place = machine.backlog.place(of: range.first.messageID)
            ranges.append(range)
        }
        ranges.sort { $0.place ?? $0.first.messageID < $1.place ?? $1.first.messageID }
        next = last < Position(end) ? last.messageID : nil
    }
}
