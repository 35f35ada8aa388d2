package import AMQP
import Gateway
import Primitives
package import Topology

package enum FederationHeaders {
    /// Adds a hop of an exchange link.
    ///
    /// - Parameter hop: the element for `x-received-from`, without `redelivered`.
    /// - Returns: false if the message must not be forwarded. An upstream without the exchange type
    ///   `x-federation-upstream` does not filter, and a queue may hold messages from before the hop limit was lowered.
    package static func addExchangeHop(
        _ hop: FieldTable, isRedelivered: Bool, to headers: inout FieldTable, filter: FederationFilter
    ) -> Bool {
        guard filter.passes(headers[FederationFilter.routeHeader].map { TopologyValue($0) }) else { return false }
        var hop = hop
        hop["redelivered"] = .bool(isRedelivered)
        headers[FederationFilter.routeHeader] = .array([.table(hop)] + route(in: headers))
        // These count the deliveries from the link's own queue, which mean nothing to the downstream's consumers.
        headers["x-delivery-count"] = nil
        headers["x-acquired-count"] = nil
        return true
    }

    /// Adds a hop of a queue link. A message may visit a queue any number of times, so the header has one element for
    /// each queue, with a count.
    ///
    /// - Parameter hop: the `uri` and the `queue`.
    package static func addQueueHop(_ hop: FieldTable, of message: LinkMessage, to headers: inout FieldTable) {
        var earlierHops = route(in: headers)
        if earlierHops.isEmpty || headers["x-original-exchange"] == nil {
            headers["x-original-exchange"] = .string(String(decoding: message.exchange))
            headers["x-original-routing-key"] = .string(String(decoding: message.routingKey))
        }
        var visits: Int64 = 0
        earlierHops.removeAll { element in
            guard case .table(let visit) = element, visit["uri"] == hop["uri"], visit["queue"] == hop["queue"] else {
                return false
            }
            if case .int(let count)? = visit["visit-count"].map({ TopologyValue($0) }) { visits = max(visits, count) }
            return true
        }
        var hop = hop
        hop["redelivered"] = .bool(message.isRedelivered)
        hop["visit-count"] = .int64(min(visits, .max - 1) + 1)
        headers[FederationFilter.routeHeader] = .array([.table(hop)] + earlierHops)
        // The default exchange would route the message to the queues that these headers name.
        if let ccHeader = headers["CC"] {
            headers["CC"] = nil
            headers["x-original-cc"] = ccHeader
        }
        headers["BCC"] = nil
    }

    private static func route(in headers: FieldTable) -> [FieldValue] {
        if case .array(let hops)? = headers[FederationFilter.routeHeader] { hops } else { [] }
    }

    /// Changes the headers of a batch of messages, and clears their `user_id` unless it is trusted.
    ///
    /// - Parameter change: returns false to drop the message. It must not depend on the message's body.
    static func rewrite(
        _ messages: inout [LinkMessage], trustsUserID: Bool, _ change: (LinkMessage, inout FieldTable) -> Bool
    ) {
        var previous: LinkMessage?
        for index in messages.indices {
            let message = messages[index]
            defer { previous = message }
            // Many publishers send the same properties with every message.
            if let previous, previous.properties == message.properties, previous.routingKey == message.routingKey,
                previous.exchange == message.exchange, previous.isRedelivered == message.isRedelivered
            {
                messages[index].properties = messages[index - 1].properties
                messages[index].isDropped = messages[index - 1].isDropped
                continue
            }
            // Forward undecodable properties unchanged; the target validates them.
            guard var properties = try? message.properties.withUnsafeBytes({ try BasicProperties(decoding: $0) }) else {
                continue
            }
            var headers = properties.headers ?? FieldTable()
            messages[index].isDropped = !change(message, &headers)
            properties.headers = headers
            if !trustsUserID { properties.userID = nil }
            messages[index].properties = properties.encoded()
        }
    }
}
