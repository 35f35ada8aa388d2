import CPlatform
import Glibc
import Primitives

/// A mutex and one condition, with waits against the monotonic clock.
final class Monitor: @unchecked Sendable {
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let condition = UnsafeMutablePointer<warren_condition>.allocate(capacity: 1)

    init() {
        mutex.initialize(to: pthread_mutex_t())
        condition.initialize(to: warren_condition())
        let result = pthread_mutex_init(mutex, nil)
        precondition(result == 0, "no monitor")
    }

    deinit {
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

    /// Waits for a signal, or until `deadline`. The caller holds the lock, and checks its condition again.
    func wait(until deadline: Instant = .distantFuture) {
        warren_condition_wait(condition, mutex, min((deadline - .now).nanoseconds, 1 << 62))
    }

    /// Wakes one waiting thread.
    func signal() { warren_condition_signal(condition) }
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
