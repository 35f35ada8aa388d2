import Glibc
package import Primitives
import Synchronization

/// Lets a command finish its clean-up after Ctrl-C, SIGTERM or SIGHUP.
package enum Interruption {
    private static let received = Atomic<Int32>(0)

    /// Catches these signals from now on. They then only make `check`, `wait` and `awaitLine` throw.
    package static func trap() {
        _ = received.load(ordering: .relaxed)
        var hangup = sigaction()
        sigaction(SIGHUP, nil, &hangup)
        // Keep SIGHUP ignored under `nohup`. A null handler means the default action.
        for number in [SIGINT, SIGTERM] + (hangup.__sigaction_handler.sa_handler == nil ? [SIGHUP] : []) {
            signal(number) { Interruption.received.store($0, ordering: .relaxed) }
        }
        signal(SIGPIPE, SIG_IGN)
    }

    /// Returns the last signal received, and clears it.
    package static func take() -> Int32? {
        let number = received.exchange(0, ordering: .relaxed)
        return number == 0 ? nil : number
    }

    static func check() throws(LocalFailure) {
        if let number = take() { throw .interrupted(signal: number) }
    }

    package static func wait(_ duration: Interval) throws(LocalFailure) {
        let end = Instant.current + duration
        while true {
            try check()
            let now = Instant.current
            guard now < end else { return }
            Interruption.sleep(min(end - now, .milliseconds(20)))
        }
    }

    /// Returns false at the end of the standard input.
    package static func awaitLine() throws(LocalFailure) -> Bool {
        var byte: UInt8 = 0
        while byte != UInt8(ascii: "\n") {
            try check()
            var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
            guard Glibc.poll(&input, 1, 20) > 0 else { continue }
            guard read(STDIN_FILENO, &byte, 1) == 1 else { return false }
        }
        return true
    }

    package static func sleep(_ duration: Interval) { usleep(UInt32(clamping: duration.nanoseconds / 1_000)) }

    /// Polls a condition regardless of signals, and returns whether it came true in time.
    @discardableResult
    package static func poll(for limit: Interval?, until condition: () -> Bool) -> Bool {
        let began = Instant.current
        while !condition() {
            let waited = Instant.current - began
            if let limit, waited >= limit { return false }
            Interruption.sleep(.milliseconds(waited < .milliseconds(100) ? 2 : 20))
        }
        return true
    }
}

extension Instant {
    static var current: Instant {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }
}
