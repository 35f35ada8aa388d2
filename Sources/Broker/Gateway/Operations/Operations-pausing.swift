import Logging
package import Primitives
import QueueClient
import QuorumQueue
package import Topology

extension Operations {
    /// Stops a queue's deliveries, and answers when the queue has applied that. An earlier pause is replaced.
    ///
    /// - Parameter until: `QueueMachine.indefinitely` for a pause without an end, and zero to resume.
    package func pause(queue name: String, until: WallTime, _ answer: @escaping Answer<Void>) {
        withQueue(name, .configure, answer) { record, ifGone throws(Refusal) in
            try QueuePauser(gateway).pause(record, until: until, user: access.user, while: isAwaited) { exists in
                if exists { answer(.success(())) } else { ifGone() }
            }
        }
    }
}

package struct QueuePauser {
    private let gateway: GatewayLoop

    package init(_ gateway: GatewayLoop) { self.gateway = gateway }

    /// Like ``Operations/pause(queue:until:_:)``, but the caller has checked the user's permission.
    ///
    /// - Parameter done: gets false if the queue is gone. It may never be called once `isAwaited` returns false.
    package func pause(
        _ record: QueueRecord, until: WallTime, user: String, while isAwaited: @escaping () -> Bool,
        _ done: @escaping (Bool) -> Void
    ) throws(Refusal) {
        try Operations.checkNotStream(record, for: "pausing")
        sendPause(to: record, until: until, while: isAwaited) { exists in
            guard exists else { return done(false) }
            var metadata: Logger.Metadata = ["queue": "\(record.name)", "vhost": "\(record.vhost)", "user": "\(user)"]
            if until != .zero && until != QueueMachine.indefinitely { metadata["until"] = "\(until.milliseconds)" }
            gateway.logger.info("a queue was \(until == .zero ? "resumed" : "paused")", metadata: metadata)
            done(true)
        }
    }

    /// The leader may have proposed the queue's expiry while the pause was being committed. It then withholds the
    /// counts until the queue is deleted, so a pause is never confirmed for a queue that goes on to expire.
    private func confirmExistence(
        of record: QueueRecord, while isAwaited: @escaping () -> Bool, _ done: @escaping (Bool) -> Void
    ) {
        gateway.queues.counts(of: record) { answer in
            guard answer == .timeout else { return done(answer != .queueGone) }
            if isAwaited() { confirmExistence(of: record, while: isAwaited, done) }
        }
    }

    private func sendPause(
        to record: QueueRecord, until: WallTime, while isAwaited: @escaping () -> Bool, _ done: @escaping (Bool) -> Void
    ) {
        gateway.queues.whenAnswered(by: record, while: isAwaited) {
            guard let handle = gateway.queues.existing(record.group) else { return done(false) }
            BatchSession.run(at: handle, until: .allApplied, while: isAwaited) {
                [handle.client.pause($0, until: until)]
            } answer: {
                guard let end = $0.end else { return confirmExistence(of: record, while: isAwaited, done) }
                guard case .lost = end else { return done(false) }
                // The command may have been applied, but repeating it changes nothing.
                gateway.node.schedule(after: .milliseconds(100)) {
                    sendPause(to: record, until: until, while: isAwaited, done)
                }
            }
        }
    }
}
