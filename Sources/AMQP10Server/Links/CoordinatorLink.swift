import AMQP10
import Primitives

/// A link on which the client declares and discharges the transactions of its session.
final class CoordinatorLink: IncomingLink {
    override var window: Int { 64 }

    override func start() throws(AMQP10Error) {
        accept(.coordinator(capabilities: ["amqp:local-transactions", "amqp:multi-txns-per-ssn"]))
    }

    override func receive(message: UnsafeRawBufferPointer, _ delivery: IncomingDelivery, transaction: Bytes?) {
        let transactions = session.transactions
        do throws(AMQP10Error) {
            guard !delivery.isSettled else {
                throw AMQP10Error(.notAllowed, "messages to a coordinator must be sent unsettled")
            }
            switch try decoding({ () throws(DecodingFailure) in try TransactionControl(AMQP10Message(message).body) }) {
            case .declare(isGlobal: true): throw AMQP10Error(.notImplemented, "only local transactions are supported")
            case .declare: answer(delivery, .declared(transaction: try transactions.declare(by: handle)))
            case .discharge(let id, hasFailed: true):
                try transactions.check(id)
                transactions.rollBack(id)
                answer(delivery, .accepted)
            case .discharge(let id, hasFailed: false):
                try transactions.check(id)
                transactions.commit(id) { [self] error in answer(delivery, error.map { .rejected($0) } ?? .accepted) }
            }
        } catch {
            reject(delivery, error)
        }
    }

    override func didEnd() {
        super.didEnd()
        if !session.hasEnded { session.transactions.rollBackAll(of: handle) }
    }
}
