import AMQP10
import Gateway
import Logging
import Primitives

private let pairedProperties = [AMQP10Value.Pair(.symbol("paired"), .boolean(true))]

/// The link on which the client receives the responses to the requests on the link of the same name.
final class ManagementResponseLink: BufferedLink {
    override func start() throws(AMQP10Error) {
        accept(request.source.map { SourceTerminus($0.terminus) }, isSettled: true, properties: pairedProperties)
    }
}

/// The link on which the client sends management requests. They are executed one after another.
final class ManagementRequestLink: IncomingLink {
    /// The pending requests. The first is being executed.
    private var requests = Ring<ManagementRequest>()

    override func start() throws(AMQP10Error) { accept(request.target, properties: pairedProperties) }

    override func receive(message: UnsafeRawBufferPointer, _ delivery: IncomingDelivery, transaction: Bytes?) {
        do throws(AMQP10Error) {
            guard message.count <= ManagementRequest.sizeLimit else {
                throw AMQP10Error(
                    .messageSizeExceeded, "a request can have at most \(ManagementRequest.sizeLimit) bytes")
            }
            requests.append(try decoding { () throws(DecodingFailure) in try ManagementRequest(message) })
        } catch {
            return reject(delivery, error)
        }
        answer(delivery, .accepted)
        unconfirmed += 1
        if requests.count == 1 { executeNext() }
    }

    /// The link's credit bounds the requests that wait, and with them the depth of the recursion.
    private func executeNext() {
        guard let next = requests.first else { return }
        let gatewayConnection = session.connection.gatewayConnection
        perform({ ManagementNode(operations: $0, gatewayConnection: gatewayConnection, answer: $1).execute(next) }) {
            [self] result in
            switch result {
            case .success(let response): respond(response)
            case .failure(let refusal): respond(ManagementResponse(refusal))
            }
        }
    }

    override func operationTimedOut(_ refusal: Refusal) { respond(ManagementResponse(refusal)) }

    private func respond(_ response: ManagementResponse) {
        guard let answeredRequest = requests.popFirst() else { return }
        // Log errors, because some clients show only the status. A 404 for GET is a normal existence check.
        if response.status >= 400 && (response.status, answeredRequest.method) != (404, "GET") {
            let requestLine = "\(answeredRequest.method.prefix(20)) \(answeredRequest.target.prefix(300))"
            session.connection.gatewayConnection.log(
                "\(requestLine) refused: \(response.body.text ?? "")", level: .warning)
        }
        let responseLink = session.links.values.compactMap { $0 as? ManagementResponseLink }.sorted {
            $0.handle < $1.handle
        }
        .first { $0.request.name == request.name }
        guard let responseLink else {
            return fail(AMQP10Error(.preconditionFailed, "the link has no receiver of the same name for its responses"))
        }
        guard responseLink.enqueue(response.encoded(answering: answeredRequest)) else {
            return fail(AMQP10Error(.resourceLimitExceeded, "the client does not receive its responses"))
        }
        unconfirmed -= 1
        updateCredit()
        executeNext()
    }
}
