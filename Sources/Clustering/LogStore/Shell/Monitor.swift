import CPlatform
import Glibc
import Primitives

/// A mutex and one condition, with waits against the monotonic clock.
final class Monitor: @unchecked Sendable {
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)

    init() {
        mutex.initialize(to: pthread_mutex_t())
        condition.initialize(to: pthread_cond_t())
        var attributes = pthread_condattr_t()
        var result = pthread_condattr_init(&attributes)
        result |= pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        result |= pthread_cond_init(condition, &attributes)
        result |= pthread_condattr_destroy(&attributes)
        result |= pthread_mutex_init(mutex, nil)
        precondition(result == 0, "no monitor")
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    func lock() {
        let result = pthread_mutex_lock(mutex)
        precondition(result == 0)
    }

    func unlock() {
        let result = pthread_mutex_unlock(mutex)
        precondition(result == 0)
    }

    func withLock<R>(_ body: () -> R) -> R {
        lock()
        defer { unlock() }
        return body()
    }

    /// Waits for a signal; the caller holds the lock and checks its condition again.
    func wait() { pthread_cond_wait(condition, mutex) }

    /// Like `wait()`, but returns at `deadline` at the latest.
    func wait(until deadline: Instant) {
        // A condition cannot use the clock of `Instant`, which is ahead of its own after a suspend.
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        let nanoseconds = UInt64(time.tv_nsec) + min((deadline - .now).nanoseconds, 1 << 62)
        time.tv_sec += Int(nanoseconds / 1_000_000_000)
        time.tv_nsec = Int(nanoseconds % 1_000_000_000)
        pthread_cond_timedwait(condition, mutex, &time)
    }

    /// Wakes one waiting thread.
    func signal() { pthread_cond_signal(condition) }
}

/// A POSIX thread that runs `body` once.
final class WorkerThread: @unchecked Sendable {
    private var thread = pthread_t()

    private final class Start {
        let name: String
        let body: @Sendable () -> Void
        init(name: String, body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }

    /// - Parameter name: The thread's name, which Linux limits to 15 bytes.
    init(name: String, body: @escaping @Sendable () -> Void) {
        let start = Unmanaged.passRetained(Start(name: name, body: body))
        let result = pthread_create(
            &thread, nil,
            { argument in
                guard let argument else { return nil }
                let start = Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
                warren_set_thread_name(start.name)
                // The default timer slack of 50 µs is too coarse for waits of a few hundred microseconds.
                warren_set_timer_slack(1_000)
                start.body()
                return nil
            }, start.toOpaque())
        precondition(result == 0, "no thread")
    }

    /// Waits for the thread to exit. Call it once, from another thread.
    func join() { pthread_join(thread, nil) }
}

extension Instant {
    static var now: Instant { Instant(nanoseconds: warren_monotonic_nanoseconds()) }
}
