package import Primitives

/// Keeps one link within its allowance of the ``LinkBudget``. It decides how many messages the source may send, and
/// whether the link reads them. An oversized message needs one of the budget's permits.
package final class LinkFlowControl {
    /// The flow control that a link has over its source while it consumes.
    package enum Control: Sendable {
        /// None. Messages that the link does not read wait in the network.
        case fixedPrefetch
        /// The link can lower the prefetch count to 1.
        case prefetch
        /// The link can lower the credit to 0.
        case credit
        /// Like `credit`, for a local source, which sends into this node's memory whether or not the link reads.
        case localCredit
    }

    /// The messages that a link has in memory.
    package struct Load {
        /// The number and the bytes of the messages in the window.
        package var count = 0
        package var bytes = 0
        /// The bytes that have arrived of the next message.
        package var partial = 0

        package init(count: Int = 0, bytes: Int = 0, partial: Int = 0) {
            self.count = count
            self.bytes = bytes
            self.partial = partial
        }
    }

    private enum OversizePermit: Equatable {
        case none, requested
        /// The permit's message has not arrived yet. The time is nil until the link has noticed the permit.
        case open(since: Instant?)
        case used
    }

    /// The estimated memory of a message in the window, without its bytes.
    private static let overhead = 256
    /// A source that sends nothing for this long counts as empty.
    private static let idleTime = Interval.seconds(1)
    /// A link waits this long for a permit only if the targets of the links that hold the permits are stalled.
    private static let starvationTime = Interval.seconds(10)

    private let budget: LinkBudget
    private let maximum: UInt16
    private var control = Control.fixedPrefetch
    private var nextFixedPrefetch: UInt16
    /// The expected size of the next messages; nil before the first.
    private var expectedSize: Int?
    private var lastDelivery = Instant.zero
    /// Whether the source may send one message that is larger than the allowance.
    private var maySendOversized = false
    private var permit = OversizePermit.none
    private var waitingSince: Instant?
    private var chargedBytes = 0
    private var isClosed = false

    /// The most messages that the source may have delivered without an acknowledgement.
    package private(set) var prefetch: UInt16
    /// When reading was paused; nil while the link should read.
    package private(set) var pausedSince: Instant?
    /// Called when the link gets a permit that it waited for, from within the `update` of another link.
    package var onPermitGranted: (() -> Void)?

    /// - Parameter maximum: the prefetch count of the link's definition.
    package init(_ budget: LinkBudget, maximum: UInt16) {
        self.budget = budget
        self.maximum = maximum
        prefetch = maximum
        nextFixedPrefetch = maximum
        budget.addLinks(1)
    }

    package var isReading: Bool { pausedSince == nil }

    /// Whether the link has waited so long for a permit that an operator should know.
    package func isStarved(at now: Instant) -> Bool {
        waitingSince.map { now - $0 >= LinkFlowControl.starvationTime } ?? false
    }

    /// - Parameter isEmpty: whether the source had no ready message.
    package func sourceOpened(_ control: Control, isEmpty: Bool) {
        self.control = control
        maySendOversized = isEmpty
        prefetch = control == .fixedPrefetch ? nextFixedPrefetch : 1
    }

    /// RabbitMQ closes a connection that is not read, and counts a failed delivery each time. The next connection
    /// therefore asks for no more than the link can always read.
    package func sourceFailed(whileConsuming: Bool, at now: Instant) {
        control = .fixedPrefetch
        guard whileConsuming, expectedSize != nil else { return }
        let wasStalled = pausedSince.map { now - $0 >= LinkFlowControl.idleTime } ?? false
        nextFixedPrefetch = wasStalled ? fittingCount(in: budget.quota) : maximum
    }

    package func received(count: Int, bytes: Int, at now: Instant) {
        guard count > 0 else { return }
        expectedSize = max(bytes / count + LinkFlowControl.overhead, (expectedSize ?? 0) / 8 * 7)
        lastDelivery = now
        maySendOversized = false
        if case .open = permit { permit = .used }
    }

    /// Brings `prefetch` and `isReading` up to date.
    ///
    /// - Parameters:
    ///   - isOpen: whether the link should take more messages at all.
    ///   - mayBorrow: whether it may use more than its quota.
    package func update(_ load: Load, isOpen: Bool, mayBorrow: Bool, at now: Instant) {
        guard !isClosed else { return }
        let heldBytes = load.bytes + load.count * LinkFlowControl.overhead + load.partial
        let allowance = mayBorrow ? budget.allowance(counting: chargedBytes) : budget.quota
        let isOversize = expectedSize ?? .max > allowance
        let needsOversizeCredit = control == .localCredit && isOversize
        if control != .fixedPrefetch {
            resize(to: fittingCount(in: now - lastDelivery < LinkFlowControl.idleTime ? allowance : budget.quota))
        }
        let promisedBytes = control == .fixedPrefetch || isOversize ? 0 : Int(prefetch) * (expectedSize ?? 0)
        // Leave headroom, so that reading does not pause just as the source reaches its prefetch count.
        let readLimit = max(allowance, 2 * promisedBytes)
        let isBlockedByPartialMessage = load.count == 0 && load.partial >= readLimit
        if isFinishedWithPermit(load, exceedsAllowance: heldBytes > allowance, at: now) { releasePermit() }
        setWantsPermit(
            isOpen && (isBlockedByPartialMessage || (needsOversizeCredit && !maySendOversized && load.count == 0)))
        waitingSince = permit == .requested ? waitingSince ?? now : nil
        if permit == .open(since: nil) {
            permit = .open(since: now)
            maySendOversized = true
        }

        let canStopSource = control == .credit || control == .localCredit
        if canStopSource && (!isOpen || (needsOversizeCredit && !maySendOversized)) { prefetch = 0 }
        var shouldRead = heldBytes < readLimit && (isOpen || canStopSource)
        // Keep reading during a permit, because a partial message's memory is freed only once it is complete.
        if case .open = permit { shouldRead = true }
        pausedSince = shouldRead ? nil : pausedSince ?? now
        charge(max(heldBytes, prefetch == 0 ? 0 : promisedBytes))
    }

    /// Returns the link's memory and permit to the budget, because the link has stopped.
    package func close() {
        guard !isClosed else { return }
        isClosed = true
        onPermitGranted = nil
        setWantsPermit(false)
        if permit != .none { releasePermit() }
        charge(0)
        budget.addLinks(-1)
    }

    private func charge(_ bytes: Int) {
        budget.charge(bytes - chargedBytes)
        chargedBytes = bytes
    }

    private func fittingCount(in bytes: Int) -> UInt16 {
        expectedSize.map { max(1, min(maximum, UInt16(clamping: bytes / $0))) } ?? 1
    }

    /// Small changes are ignored, because each costs a request to the source.
    private func resize(to count: UInt16) {
        let (old, new) = (Int(prefetch), Int(count))
        if new >= 2 * old || 4 * new < 3 * old || count == maximum { prefetch = count }
    }

    // MARK: Permits

    /// A link keeps its permit after the message has arrived if the budget has no room for that message.
    private func isFinishedWithPermit(_ load: Load, exceedsAllowance: Bool, at now: Instant) -> Bool {
        switch permit {
        case .none, .requested, .open(since: nil): false
        case .open(let since?): load.partial == 0 && now - since >= LinkFlowControl.idleTime
        case .used: load.count == 0 || !exceedsAllowance || budget.used - chargedBytes + load.bytes <= budget.limit
        }
    }

    private func setWantsPermit(_ isWanted: Bool) {
        if isWanted && permit == .none {
            permit = budget.requestPermit(for: self) ? .open(since: nil) : .requested
        } else if !isWanted && permit == .requested {
            permit = .none
            budget.withdrawRequest(of: self)
        }
    }

    func grantPermit() {
        permit = .open(since: nil)
        onPermitGranted?()
    }

    private func releasePermit() {
        permit = .none
        budget.releasePermit()
    }
}
