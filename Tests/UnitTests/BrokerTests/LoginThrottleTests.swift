import AMQP
import Gateway
import Primitives
import Testing

@Suite struct LoginThrottleTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    /// Tries `count` wrong passwords, each as early as allowed. Returns the pause after each, in seconds.
    private func attemptLogins(
        _ count: Int, _ throttle: inout LoginThrottle, user: String = "ann", host: String = "10.0.0.1"
    ) -> [UInt64] {
        var now = start
        return (0..<count).map { number in
            throttle.failed(user: user, host: host, password: Array("wrong \(number)".utf8), now: now)
            let pause = throttle.pause(user: user, host: host, now: now) ?? .zero
            now = now + pause
            return pause.seconds
        }
    }

    @Test func pausesGrowToAMinute() {
        var throttle = LoginThrottle()
        #expect(attemptLogins(14, &throttle) == [0, 0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60, 60])
    }

    @Test func throttleAppliesPerUserAndHost() {
        var throttle = LoginThrottle()
        _ = attemptLogins(6, &throttle)
        #expect(throttle.pause(user: "ann", host: "10.0.0.1", now: start) != nil)
        #expect(throttle.pause(user: "ann", host: "10.0.0.2", now: start) == nil)
        #expect(throttle.pause(user: "bob", host: "10.0.0.1", now: start) == nil)
    }

    @Test func repeatingOneWrongPasswordIsNotThrottled() {
        var throttle = LoginThrottle()
        for _ in 0..<100 { throttle.failed(user: "ann", host: "h", password: [1], now: start) }
        #expect(throttle.pause(user: "ann", host: "h", now: start) == nil)
    }

    @Test func successfulLoginOrElapsedTimeResetsTheThrottle() {
        var throttle = LoginThrottle()
        _ = attemptLogins(6, &throttle)
        throttle.succeeded(user: "ann", host: "10.0.0.1")
        #expect(throttle.count == 0)
        _ = attemptLogins(6, &throttle)
        let later = start + LoginThrottle.memory + .seconds(1)
        throttle.failed(user: "ann", host: "10.0.0.1", password: [1], now: later)
        #expect(throttle.pause(user: "ann", host: "10.0.0.1", now: later) == nil)
    }

    @Test func numberOfTrackedEntriesIsBounded() {
        var throttle = LoginThrottle()
        for number in 0..<UInt64(3 * LoginThrottle.limit) {
            throttle.failed(user: "\(number)", host: "h", password: [1], now: Instant(nanoseconds: number))
            guard throttle.count <= LoginThrottle.limit else { break }
        }
        #expect(throttle.count > 0 && throttle.count <= LoginThrottle.limit)
    }

    @Test(arguments: [
        ("10.1.2.3", "10.1.2.3"), ("::ffff:10.1.2.3", "10.1.2.3"), ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2"),
        ("2001:db8::1", "2001:db8:0:0"), ("::1", "0:0:0:0"), ("fe80::", "fe80:0:0:0"), ("", ""), ("unknown", "unknown"),
    ])
    func addressesAreGroupedByIPv6Network(host: String, network: String) {
        #expect(LoginThrottle.network(of: host) == network)
    }

    @Test func throttledLoginIsRefusedEvenWithTheRightPassword() {
        let cluster = TestCluster()
        func logIn(_ password: String) -> Bool {
            let client = TestClient(cluster)
            client.handshake(password: password)
            defer { client.disconnect() }
            return !client.isClosed
        }
        for number in 0...LoginThrottle.allowedFailures { #expect(!logIn("wrong \(number)")) }
        #expect(!logIn("guest"))
        cluster.tick(1_100)
        #expect(logIn("guest"))
    }
}
