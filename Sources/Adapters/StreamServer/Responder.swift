import Gateway
import Logging
import StreamProtocol

/// Sends the response to one request.
struct Responder {
    let key: StreamKey
    let correlation: UInt32
    let turn: FrameOrder.Turn
    let session: StreamClientSession

    func send(_ code: StreamCode, _ content: StreamResponse.Content? = nil) {
        session.connection.send(.response(StreamResponse(key, correlation: correlation, code: code, content: content)))
    }

    /// Keeps the request's turn, and returns the callback that responds and ends it.
    func later<Value>(
        _ response: @escaping (Value) -> (StreamCode, StreamResponse.Content?)
    ) -> Operations.Answer<Value> {
        session.keep(turn) { result in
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

    func later() -> Operations.Answer<Void> { later { (_: Void) in (.ok, nil) } }

    func laterCreated() -> Operations.Answer<Bool> { later { $0 ? (.ok, nil) : (.streamAlreadyExists, nil) } }
}
