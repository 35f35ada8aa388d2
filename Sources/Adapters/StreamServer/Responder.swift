import Gateway
import Logging
import StreamProtocol

struct Responder {
    let key: StreamKey
    let correlation: UInt32
    let ticket: FrameOrder.Ticket
    let session: StreamClientSession

    func send(_ code: StreamCode, _ content: StreamResponse.Content? = nil) {
        session.connection.send(.response(StreamResponse(key, correlation: correlation, code: code, content: content)))
    }

    /// Holds the request's `FrameOrder` ticket, and returns the callback that responds and releases it.
    func deferredReply<Value>(
        _ response: @escaping (Value) -> (StreamCode, StreamResponse.Content?)
    ) -> Operations.Answer<Value> {
        session.holdTicket(ticket) { result in
            switch result.map(response) {
            case .success(let (code, content)): send(code, content)
            case .failure(let refusal):
                // A response has no text, so the reason is only in the log.
                let code = StreamCode(refusal)
                session.connection.gatewayConnection.log(
                    "\(key) refused: \(refusal.text)", level: code == .streamDoesNotExist ? .debug : .info)
                send(code)
            }
        }
    }

    func deferredReply() -> Operations.Answer<Void> { deferredReply { (_: Void) in (.ok, nil) } }

    func deferredCreateReply() -> Operations.Answer<Bool> {
        deferredReply { $0 ? (.ok, nil) : (.streamAlreadyExists, nil) }
    }
}
