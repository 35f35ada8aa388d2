package import Primitives

/// The data in flight in one direction of a relayed connection. Items leave in order, and not before they are due.
package struct DelayLine {
    package enum Item: Equatable {
        case bytes(ArraySlice<UInt8>)
        /// The sender has closed its side gracefully.
        case end
        /// The sender's side has failed.
        case reset
    }

    /// The size at which the sender has to wait, as it would for its TCP window.
    package static let capacity = 4 << 20
    /// The bytes that an item counts for besides its data.
    private static let overhead = 64

    private var items = Ring<(due: Instant, item: Item)>()
    private var size = 0
    /// Whether the sender has closed or reset its side.
    package private(set) var hasEnded = false

    private let capacity: Int

    package init(capacity: Int = DelayLine.capacity) { self.capacity = capacity }

    package var acceptsInput: Bool { !hasEnded && size < capacity }
    /// When the first item is due; nil if there is none.
    package var nextDue: Instant? { items.first?.due }
    /// Whether the sender has ended and all items have been forwarded.
    package var isFinished: Bool { hasEnded && items.isEmpty }

    package mutating func append(_ item: Item, due: Instant) {
        guard !hasEnded else { return }
        items.append((due, item))
        if case .bytes(let bytes) = item { size += bytes.count + DelayLine.overhead } else { hasEnded = true }
    }

    package func first(at now: Instant) -> Item? { items.first.flatMap { $0.due <= now ? $0.item : nil } }

    package mutating func removeFirst() {
        if case .bytes(let bytes)? = items.popFirst()?.item { size -= bytes.count + DelayLine.overhead }
    }

    /// Drops everything, because the receiver is gone.
    package mutating func discard() {
        self = DelayLine()
        hasEnded = true
    }
}
