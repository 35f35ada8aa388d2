import Gateway
import NIOCore
import NIOPosix
import Primitives

/// Why a backend gave no answer. The text is for the log, and contains no secret.
struct BackendFailure: Error, Hashable, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// The thread on which all backends do their I/O and TLS handshakes, to keep that work off the gateways' event loops.
enum BackendLoop {
    static let eventLoop: any EventLoop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
}

extension EventLoopFuture where Value: Sendable {
    /// Calls `answer` on the event loop of the caller. A failure is reported as `.unavailable`.
    func answerOnCurrentLoop(_ answer: @escaping (Result<Value, LoginRefusal>) -> Void) {
        guard let loop = MultiThreadedEventLoopGroup.currentEventLoop else {
            Swift.preconditionFailure("a broker runs on an event loop")
        }
        hop(to: loop).assumeIsolated().whenComplete { answer($0.mapError { .unavailable("\($0)") }) }
    }
}

/// Bounds the requests to one backend: how many run at a time, how many wait, and for how long.
///
/// Users are served round-robin, and one user can occupy only a quarter of the slots. Once a request has timed out and
/// the backend has answered no other request in that time, further requests get only half a second until it answers
/// again. Logins then move on quickly to the next backend of the chain.
final class RequestLimiter: Sendable {
    private static let waitingLimit = 10_000
    private static let timeoutWhileDown = TimeAmount.milliseconds(500)

    private final class Request {
        /// Starts the work, and calls its argument when that has ended. Nil once the request has timed out.
        var start: ((_ onEnd: @escaping (_ hasAnswered: Bool) -> Void) -> Void)?
    }

    private final class State {
        var users: [String: (running: Int, waiting: Ring<Request>, isInReadyQueue: Bool)] = [:]
        /// The round-robin queue of the users who have a waiting request and may start one.
        var readyUsers = Ring<String>()
        var running = 0
        var waiting = 0
        var lastAnswer = NIODeadline.distantPast
        var isDown = false
    }

    private let concurrency: Int
    private let timeout: TimeAmount
    private let state = NIOLoopBoundBox<State?>.makeEmptyBox(eventLoop: BackendLoop.eventLoop)

    init(concurrency: Int, timeout: Interval) {
        self.concurrency = concurrency
        self.timeout = .nanoseconds(Int64(clamping: timeout.nanoseconds))
    }

    /// Runs `work` on the backends' thread when it is the user's turn. It can be called from any thread.
    ///
    /// - Parameter work: holds its slot until its future completes, which should be by the deadline that it is given.
    func submit<Value: Sendable>(
        for user: String, _ work: @escaping @Sendable (NIODeadline) -> EventLoopFuture<Value>
    ) -> EventLoopFuture<Value> {
        let loop = BackendLoop.eventLoop
        return loop.flatSubmit { [self] in
            let state = self.state.value ?? State()
            self.state.value = state
            guard state.waiting < RequestLimiter.waitingLimit else {
                return loop.makeFailedFuture(
                    BackendFailure("\(RequestLimiter.waitingLimit) requests are waiting already"))
            }
            let promise = loop.makePromise(of: Value.self)
            let request = Request()
            let startTime = NIODeadline.now()
            let wasDown = state.isDown
            let limit = wasDown ? min(timeout, RequestLimiter.timeoutWhileDown) : timeout
            let timer = loop.assumeIsolated().scheduleTask(deadline: startTime + limit) {
                request.start = nil
                if !wasDown && state.lastAnswer < startTime { state.isDown = true }
                let outageNote = wasDown ? ", and it has stopped answering earlier" : ""
                promise.fail(BackendFailure("no answer within \(limit.nanoseconds / 1_000_000) ms\(outageNote)"))
            }
            // Let the timer fire first, so that it reports the timeout. A late answer still clears `isDown`.
            let deadline = startTime + timeout + .milliseconds(10)
            request.start = { onEnd in
                work(deadline).hop(to: loop).assumeIsolated().whenComplete { result in
                    timer.cancel()
                    promise.completeWith(result)
                    if case .success = result { onEnd(true) } else { onEnd(false) }
                }
            }
            state.users[user, default: (0, Ring(), false)].waiting.append(request)
            state.waiting += 1
            enqueueIfReady(user, state)
            startRequests(state)
            return promise.futureResult
        }
    }

    private func enqueueIfReady(_ user: String, _ state: State) {
        guard let running = state.users[user]?.running, state.users[user]?.isInReadyQueue == false else { return }
        if state.users[user]?.waiting.isEmpty == true {
            if running == 0 { state.users[user] = nil }
        } else if running < max(1, concurrency / 4) {
            state.users[user]?.isInReadyQueue = true
            state.readyUsers.append(user)
        }
    }

    private func startRequests(_ state: State) {
        while state.running < concurrency, let user = state.readyUsers.popFirst() {
            state.users[user]?.isInReadyQueue = false
            let start = state.users[user]?.waiting.popFirst()?.start.take()
            state.waiting -= 1
            if start != nil {
                state.running += 1
                state.users[user]?.running += 1
            }
            enqueueIfReady(user, state)
            start? { [self] hasAnswered in
                if hasAnswered {
                    state.lastAnswer = .now()
                    state.isDown = false
                }
                state.running -= 1
                state.users[user]?.running -= 1
                enqueueIfReady(user, state)
                // Work that fails at once would otherwise recurse through the whole queue.
                BackendLoop.eventLoop.assumeIsolated().execute { self.startRequests(state) }
            }
        }
    }
}
