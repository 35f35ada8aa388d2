import Primitives

/// The leases between two gateways: promises to wait for each other instead of skipping an unresponsive peer.
///
/// A gateway with subscribers asks the others for a lease. While the lease lasts, its grantor acknowledges no message
/// that the holder has not processed. A grantor that crashes during the lease has therefore lost no message.
struct MeshLease {
    static let duration = Interval.seconds(1)
    static let renewalInterval = Interval.milliseconds(200)

    /// The end of the lease that this gateway has granted.
    private var grantedUntil = Instant.zero
    /// The end of the lease that this gateway holds. It counts from the request, so it ends before the grantor's.
    private var heldUntil = Instant.zero
    var neededSince: Instant

    init(now: Instant) { neededSince = now }

    mutating func grant(now: Instant) { grantedUntil = now + MeshLease.duration }

    mutating func receiveGrant(requestedAt: Instant) { heldUntil = max(heldUntil, requestedAt + MeshLease.duration) }

    func isHeld(at now: Instant) -> Bool { now < heldUntil }

    /// Like `!isHeld`, but the first request gets time for its answer.
    func hasLapsed(at now: Instant) -> Bool { now >= max(heldUntil, neededSince + MeshLease.duration) }

    /// Whether either lease is still valid, so that the other gateway must not be skipped.
    func isEitherValid(at now: Instant) -> Bool { now < max(grantedUntil, heldUntil) }
}
