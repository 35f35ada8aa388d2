package import Primitives

/// Slows down who guesses passwords: behind some wrong ones, further attempts from the same place at the same user are
/// refused for a time that doubles with each.
///
/// Other places and other users go on undisturbed. The same wrong password again is no new guess, so that a program
/// which nobody told of a new password keeps nobody else out.
package struct LoginThrottle: Sendable {
    /// Wrong passwords that have no consequences.
    package static let freeGuesses = 5
    /// The pause behind the first guess that has one.
    package static let shortestPause = Interval.seconds(1)
    package static let longestPause = Interval.seconds(60)
    /// How long after the last guess all are forgotten.
    package static let memory = Interval.seconds(600)
    /// Places and users remembered; the older half makes room for more.
    package static let limit = 10_000

    private struct Guesser: Sendable {
        var guesses = 0
        /// Hashes of the last passwords, `freeGuesses` at most.
        var recent: [Int] = []
        var last: Instant
        var pausedUntil = Instant.zero
    }

    /// By a hash of place and user, since a name may be long.
    private var guessers: [Int: Guesser] = [:]
    package var count: Int { guessers.count }

    package init() {}

    /// How long attempts from `host` at `user` are still refused; nil when one may be made.
    package func pause(user: String, host: String, now: Instant) -> Interval? {
        guard let guesser = guessers[LoginThrottle.key(user, host)], guesser.pausedUntil > now else { return nil }
        return guesser.pausedUntil - now
    }

    /// The password was wrong.
    package mutating func failed(user: String, host: String, password: [UInt8], now: Instant) {
        let key = LoginThrottle.key(user, host)
        var guesser = guessers[key] ?? Guesser(last: now)
        if now - guesser.last > LoginThrottle.memory { guesser = Guesser(last: now) }
        let guess = password.hashValue
        guard !guesser.recent.contains(guess) else { return }
        if guesser.recent.count == LoginThrottle.freeGuesses { guesser.recent.removeFirst() }
        guesser.recent.append(guess)
        guesser.guesses += 1
        guesser.last = now
        let excess = guesser.guesses - LoginThrottle.freeGuesses
        if excess > 0 {
            let doubled = Interval(nanoseconds: LoginThrottle.shortestPause.nanoseconds << min(excess - 1, 10))
            guesser.pausedUntil = now + min(doubled, LoginThrottle.longestPause)
        }
        if guessers[key] == nil && guessers.count >= LoginThrottle.limit { makeRoom() }
        guessers[key] = guesser
    }

    /// The password was right.
    package mutating func succeeded(user: String, host: String) {
        guessers[LoginThrottle.key(user, host)] = nil
    }

    private mutating func makeRoom() {
        let median = guessers.values.map(\.last).sorted()[guessers.count / 2]
        guessers = guessers.filter { $0.value.last > median }
    }

    private static func key(_ user: String, _ host: String) -> Int {
        var hasher = Hasher()
        hasher.combine(network(of: host))
        hasher.combine(user)
        return hasher.finalize()
    }

    /// An IPv4 address itself; of an IPv6 address its first 64 bits, as a single machine may use all of the rest.
    package static func network(of host: String) -> String {
        guard host.contains(":") else { return host }
        // An IPv4 client of an IPv6 listener.
        if host.contains("."), let colon = host.lastIndex(of: ":") { return String(host[host.index(after: colon)...]) }
        let halves = host.split(separator: "::", maxSplits: 1, omittingEmptySubsequences: false)
        let head = halves[0].split(separator: ":")
        let tail = halves.count == 2 ? halves[1].split(separator: ":") : []
        let groups = head + Array(repeating: "0", count: max(0, 8 - head.count - tail.count)) + tail
        return groups.prefix(4).joined(separator: ":")
    }
}
