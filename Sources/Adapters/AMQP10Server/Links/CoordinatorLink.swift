import AMQP10
import Primitives

/// A link that declares and discharges transactions, in which any session of its connection can take part.
final class CoordinatorLink: IncomingLink {
    override var window: Int { 64 }

    override func start() throws(AMQP10Error) {
        let capabilities = ["amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn"]
        accept(.coordinator(capabilities: capabilities))
    }

    override func receive(message: UnsafeRawBufferPointer, _ delivery: IncomingDelivery, transaction: Bytes?) {
        let transactions = session.connection.transactions
        do throws(AMQP10Error) {
            guard !delivery.isSettled else {
                throw AMQP10Error(.notAllowed, "messages to a coordinator must be sent unsettled")
            }
            switch try decoding({ () throws(DecodingFailure) in try TransactionControl(AMQP10Message(message).body) }) {
            case .declare(isGlobal: true): throw AMQP10Error(.notImplemented, "only local transactions are supported")
            case .declare: answer(delivery, .declared(transaction: try transactions.declare(by: self)))
            case .discharge(let id, let hasFailed):
                try transactions.discharge(id, commits: !hasFailed, in: session) { [self] error in
                    if let error { reject(delivery, error) } else { answer(delivery, .accepted) }
                }
            }
        } catch {
            reject(delivery, error)
        }
    }

    override func didEnd() {
        super.didEnd()
        if !session.hasEnded { session.connection.transactions.rollBackAll(of: self) }
    }
}
