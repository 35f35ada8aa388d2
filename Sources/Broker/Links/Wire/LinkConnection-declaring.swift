package import AMQP

extension LinkConnection {
    /// Sends requests one after the other. A refusal fails the connection.
    func require(all methods: ArraySlice<Method>, then next: @escaping () -> Void) {
        guard let method = methods.first else { return next() }
        require(method) { [self] _ in require(all: methods.dropFirst(), then: next) }
    }

    /// Makes sure that a queue exists. An existing queue is used whatever its arguments are.
    ///
    /// - Parameters:
    ///   - arguments: the arguments with which a missing queue is declared as durable; nil to fail instead.
    ///   - next: gets the number of ready messages.
    package func ensureQueue(_ name: String, declaring arguments: FieldTable?, then next: @escaping (UInt32) -> Void) {
        ask(.queueDeclare(QueueDeclare(queue: name, passive: true))) { [self] result in
            switch result {
            case .success(let reply): next(reply.readyMessages)
            case .failure(let channelError):
                guard channelError.code == ReplyCode.notFound.rawValue, let arguments else {
                    return fail(channelError.text)
                }
                require(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments))) {
                    next($0.readyMessages)
                }
            }
        }
    }
}

extension Method {
    fileprivate var readyMessages: UInt32 {
        if case .queueDeclareOk(let reply) = self { reply.messageCount } else { 0 }
    }
}
