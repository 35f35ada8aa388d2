import Gateway
import Primitives
import Testing

struct AccessCacheTests {
    private let cachedRequest = PermissionRequest.virtualHost("known")
    private let other = PermissionRequest.virtualHost("other")

    private func at(_ seconds: UInt64) -> Instant { Instant.zero + .seconds(seconds) }

    @Test func allowedAccessStaysCachedForFiveMinutesOfBackendFailures() {
        var cache = AccessCache()
        _ = cache.record(.allowed, on: cachedRequest, now: at(0))
        for second in stride(from: UInt64(60), through: 300, by: 5) {
            #expect(cache.decision(on: cachedRequest, now: at(second)) == nil)
            _ = cache.record(.unavailable, on: cachedRequest, now: at(second))
            let expected: AccessDecision = second < 300 ? .allowed : .unavailable
            #expect(cache.decision(on: cachedRequest, now: at(second + 1)) == expected)
        }
    }

    @Test func aFailureDoesNotRestoreARevokedAccess() {
        var cache = AccessCache()
        _ = cache.record(.allowed, on: cachedRequest, now: at(0))
        _ = cache.record(.denied, on: cachedRequest, now: at(60))
        _ = cache.record(.unavailable, on: cachedRequest, now: at(70))
        #expect(cache.decision(on: cachedRequest, now: at(70)) == .unavailable)
    }

    @Test func failuresOfOtherRequestsDoNotKeepPostponingARenewal() {
        var cache = AccessCache()
        _ = cache.record(.allowed, on: cachedRequest, now: at(0))
        _ = cache.record(.unavailable, on: cachedRequest, now: at(60))
        for second in UInt64(61)...95 { _ = cache.record(.unavailable, on: other, now: at(second)) }
        #expect(cache.decision(on: cachedRequest, now: at(95)) == nil)
    }

    @Test func failureOfAnUncachedRequestDoesNotExtendOtherEntries() {
        var cache = AccessCache()
        _ = cache.record(.allowed, on: cachedRequest, now: at(0))
        _ = cache.record(.unavailable, on: other, now: at(59))
        #expect(cache.decision(on: cachedRequest, now: at(60)) == nil)
    }
}
