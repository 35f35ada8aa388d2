/// One resolved destination of a channel's publishes to an exchange and routing key.
enum RouteTarget {
    case queue(QueueSession)
    /// A channel that waits for direct replies.
    case requester(ReplyAddress)
    /// The subscribers of the event loop's `TopicBridge`.
    case bridge
}

struct Route {
    /// The cache key: version, exchange and routing key, encoded as in an envelope.
    var address: [UInt8]
    /// Whether `address` ends after the exchange, so that the route serves every routing key.
    var ignoresKey: Bool
    var targets: [RouteTarget]
    /// The exchange's index in `ExchangeCountTable`.
    var counterIndex: Int
}

/// A channel's recent routes, valid for one topology generation. Lookups compare bytes, and need no string or hash.
struct RouteCache {
    private static let capacity = 16
    private var routes: [Route] = []
    private var generation: UInt64 = 0
    private var lastHit = 0
    private var nextToEvict = 0

    /// Returns the index of the route with this address, if it is cached for this topology generation.
    @inline(__always)
    mutating func find(_ address: UnsafeRawBufferPointer, generation: UInt64) -> Int? {
        guard generation == self.generation else { return nil }
        if lastHit < routes.count, RouteCache.equal(routes[lastHit].address, address) { return lastHit }
        for index in routes.indices where RouteCache.equal(routes[index].address, address) {
            lastHit = index
            return index
        }
        for index in routes.indices where routes[index].ignoresKey {
            let exchange = UnsafeRawBufferPointer(rebasing: address.prefix(routes[index].address.count))
            if RouteCache.equal(routes[index].address, exchange) { return index }
        }
        return nil
    }

    @inline(__always)
    private static func equal(_ a: [UInt8], _ b: UnsafeRawBufferPointer) -> Bool {
        guard a.count == b.count else { return false }
        return a.withUnsafeBytes { x in
            var index = 0
            while index + 8 <= x.count {
                guard
                    x.loadUnaligned(fromByteOffset: index, as: UInt64.self)
                        == b.loadUnaligned(fromByteOffset: index, as: UInt64.self)
                else { return false }
                index += 8
            }
            while index < x.count {
                guard x[index] == b[index] else { return false }
                index += 1
            }
            return true
        }
    }

    subscript(index: Int) -> Route { routes[index] }

    mutating func insert(_ route: Route, generation: UInt64) {
        if generation != self.generation {
            routes.removeAll(keepingCapacity: true)
            self.generation = generation
        }
        if routes.count < RouteCache.capacity {
            lastHit = routes.count
            routes.append(route)
        } else {
            lastHit = nextToEvict
            routes[nextToEvict] = route
            nextToEvict = (nextToEvict + 1) % RouteCache.capacity
        }
    }

    mutating func removeAll() { self = RouteCache() }
}
