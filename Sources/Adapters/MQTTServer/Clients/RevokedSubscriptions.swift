import Gateway
import Logging
import MQTT
import MQTTStore
import Primitives

/// Removes from a resumed session the subscriptions that its user may no longer have.
///
/// Refusing the client instead would lock it out for good, because it could never unsubscribe. The `Outbox` discards
/// the messages that wait for these subscriptions.
struct RevokedSubscriptions {
    private let session: MQTTSession
    private let connection: MQTTConnection

    init(_ session: MQTTSession) {
        self.session = session
        connection = session.connection
    }

    /// - Parameter next: called once all remaining subscriptions are allowed, unless the connection closes instead.
    func remove(then next: @escaping () -> Void) {
        find { candidates in
            guard !candidates.isEmpty else { return next() }
            // A removal is permanent, so confirm that this node's permissions are not stale.
            session.host.gateway.confirmMetadata { isCurrent in
                guard isCurrent else { return connection.fail(MQTTError(.serverUnavailable, Refusal.noMetadata.text)) }
                find { filters in
                    if filters.isEmpty { next() } else { remove(filters, then: next) }
                }
            }
        }
    }

    /// Finds the forbidden filters. A failed or undecided login backend does not count as a revocation.
    private func find(_ done: @escaping ([Bytes]) -> Void) {
        guard !connection.isClosed else { return }
        let access = connection.gatewayConnection.access
        access.whenDecided({ try? session.checkAllPermissions() }) {
            guard !connection.isClosed else { return }
            var filters: [Bytes] = []
            for subscription in session.subscriptions.values.sorted(by: { $0.filter.precedes($1.filter) }) {
                do throws(Refusal) {
                    try session.checkPermissions(for: subscription)
                } catch {
                    guard case .forbidden = error, !access.isUndecided else {
                        return connection.fail(MQTTError(.serverUnavailable, error.text))
                    }
                    filters.append(subscription.filter)
                }
            }
            done(filters)
        }
    }

    private func remove(_ filters: [Bytes], then next: @escaping () -> Void) {
        let names = "'\(String(decoding: filters[0]))'" + (filters.count > 1 ? " and \(filters.count - 1) more" : "")
        let gatewayConnection = connection.gatewayConnection
        let client = String(decoding: session.clientID)
        gatewayConnection.log(
            "subscription removed: user '\(gatewayConnection.user)' may no longer read \(names) (client '\(client)')",
            level: .warning)
        session.checksBacklog = true
        for filter in filters { session.set(nil, for: filter) }
        session.host.store.submit(.unsubscribe(connection: session.id, filters)) { outcome in
            guard !connection.isClosed else { return }
            guard outcome == .done else { return session.closedByStore(.takenOver) }
            guard filters.contains(where: Topic.isShared) else { return next() }
            // Disconnect, because this connection's shared messages return to the group only when it ends.
            connection.fail(MQTTError(.serverUnavailable, "a shared subscription was removed; the client can retry"))
        }
    }
}
