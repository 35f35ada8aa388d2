import Gateway
import Primitives

/// The connection of a `TransactionalMover`. It consumes the job queue, and has one transaction at a time.
protocol MoverConnection: AnyObject {
    var socket: SimulatedSocket { get }
    var gateway: GatewayConnection { get }
    var onEvent: (MoverEvent) -> Void { get set }
    /// Whether the broker has detached a link. The open transaction can still be ended.
    var hasDetachedLink: Bool { get }
    var keepsJobsAfterRollback: Bool { get }

    /// Asks for this many more jobs, where the protocol needs that.
    func request(jobs: Int)
    func begin()
    /// Sends a message in the transaction, without waiting for an answer.
    func send(_ body: Bytes, to queue: String, flaw: ResultFlaw?)
    func accept(_ delivery: String)
    func end(commits: Bool)
}

enum MoverEvent {
    case delivered(delivery: String, isRedelivered: Bool, body: Bytes)
    case begun
    case ended(TransactionOutcome)
    /// The broker has ended a session or the connection.
    case closed(failsCommit: Bool)
}

enum TransactionOutcome {
    case committed
    /// Nothing has taken effect.
    case rolledBack
    /// Some messages may have been stored.
    case failed
}

enum ResultFlaw {
    case oversized
    case invalidAddress
}
