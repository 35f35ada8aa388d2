/// The recent periods in which a publisher had unconfirmed messages and got no confirm.
///
/// Times are microseconds of the monotonic clock, which all processes of a machine share.
package struct ConfirmGaps: Codable, Equatable, Sendable {
    /// Of the gaps that end within the same period of this length, only the longest is kept.
    private static let resolution: UInt64 = 100_000
    private static let limit = 40

    /// Oldest first.
    private(set) var ended: [Range<UInt64>] = []
    private(set) var waitingSince: UInt64?
    package var measuredAt: UInt64 = 0

    package init() {}

    var current: Range<UInt64>? { waitingSince.map { $0..<max($0, measuredAt) } }

    /// The longest gap that has not ended, or has ended within this time.
    func longest(within time: UInt64) -> UInt64 {
        (ended + [current].compactMap(\.self)).filter { $0.upperBound + time > measuredAt }.map { UInt64($0.count) }
            .max() ?? 0
    }

    package mutating func sent(at now: UInt64) { waitingSince = waitingSince ?? now }

    /// - Parameter isWaiting: whether other messages are still unconfirmed.
    package mutating func confirmed(at now: UInt64, isWaiting: Bool) {
        defer { waitingSince = isWaiting ? now : nil }
        guard let began = waitingSince, began < now else { return }
        if let last = ended.last, last.upperBound / ConfirmGaps.resolution == now / ConfirmGaps.resolution {
            guard now - began > last.upperBound - last.lowerBound else { return }
            ended.removeLast()
        }
        ended.append(began..<now)
        if ended.count > ConfirmGaps.limit { ended.removeFirst() }
    }
}
