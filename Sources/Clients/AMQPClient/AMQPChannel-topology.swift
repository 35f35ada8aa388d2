public import AMQP

extension AMQPChannel {
    /// Declares a queue, or with `passive` checks it. Returns its counts and its name, generated if `name` is empty.
    ///
    /// - Throws: any `ClientError`.
    @discardableResult
    public func declareQueue(
        _ name: String, passive: Bool = false, durable: Bool = true, exclusive: Bool = false, autoDelete: Bool = false,
        arguments: FieldTable = FieldTable()
    ) async throws(ClientError) -> QueueDeclareOk {
        try checkNames(name)
        // A recovering channel generates the name itself, because a server-generated name cannot be declared again.
        let generatesName = name.isEmpty && !passive && owner != nil
        let name = generatesName ? "client.gen-\(String(UInt128.random(in: 0 ... .max), radix: 36))" : name
        let reply = try await call(
            .queueDeclare(
                QueueDeclare(
                    queue: name, passive: passive, durable: durable, exclusive: exclusive, autoDelete: autoDelete,
                    arguments: arguments)), expecting: QueueDeclareOk.id)
        guard case .queueDeclareOk(let declared) = reply else { throw .unexpected(reply) }
        return declared
    }

    /// Deletes a queue, and returns the number of messages that it held.
    ///
    /// - Throws: any `ClientError`.
    @discardableResult
    public func deleteQueue(
        _ name: String, ifUnused: Bool = false, ifEmpty: Bool = false
    ) async throws(ClientError) -> UInt32 {
        try check(queue: name)
        let reply = try await call(
            .queueDelete(QueueDelete(queue: name, ifUnused: ifUnused, ifEmpty: ifEmpty)), expecting: QueueDeleteOk.id)
        guard case .queueDeleteOk(let deleted) = reply else { throw .unexpected(reply) }
        return deleted.messageCount
    }

    /// Drops a queue's ready messages, and returns their number.
    ///
    /// - Throws: any `ClientError`.
    @discardableResult
    public func purgeQueue(_ name: String) async throws(ClientError) -> UInt32 {
        try check(queue: name)
        let reply = try await call(.queuePurge(QueuePurge(queue: name)), expecting: QueuePurgeOk.id)
        guard case .queuePurgeOk(let purged) = reply else { throw .unexpected(reply) }
        return purged.messageCount
    }

    /// Binds a queue to an exchange.
    ///
    /// - Throws: any `ClientError`.
    public func bindQueue(
        _ queue: String, exchange: String, routingKey: String = "", arguments: FieldTable = FieldTable()
    ) async throws(ClientError) {
        try check(queue: queue, exchange, routingKey)
        _ = try await call(
            .queueBind(QueueBind(queue: queue, exchange: exchange, routingKey: routingKey, arguments: arguments)),
            expecting: QueueBindOk.id)
    }

    /// Removes a binding of a queue.
    ///
    /// - Throws: any `ClientError`.
    public func unbindQueue(
        _ queue: String, exchange: String, routingKey: String = "", arguments: FieldTable = FieldTable()
    ) async throws(ClientError) {
        try check(queue: queue, exchange, routingKey)
        _ = try await call(
            .queueUnbind(QueueUnbind(queue: queue, exchange: exchange, routingKey: routingKey, arguments: arguments)),
            expecting: QueueUnbindOk.id)
    }

    /// Declares an exchange, or with `passive` checks that it exists.
    ///
    /// - Throws: any `ClientError`.
    public func declareExchange(
        _ name: String, type: String, passive: Bool = false, durable: Bool = true, autoDelete: Bool = false,
        internal: Bool = false, arguments: FieldTable = FieldTable()
    ) async throws(ClientError) {
        try checkNames(name, type)
        _ = try await call(
            .exchangeDeclare(
                ExchangeDeclare(
                    exchange: name, type: type, passive: passive, durable: durable, autoDelete: autoDelete,
                    internal: `internal`, arguments: arguments)), expecting: ExchangeDeclareOk.id)
    }

    /// Deletes an exchange.
    ///
    /// - Throws: any `ClientError`.
    public func deleteExchange(_ name: String, ifUnused: Bool = false) async throws(ClientError) {
        try checkNames(name)
        _ = try await call(
            .exchangeDelete(ExchangeDelete(exchange: name, ifUnused: ifUnused)), expecting: ExchangeDeleteOk.id)
    }

    /// Binds an exchange to another.
    ///
    /// - Throws: any `ClientError`.
    public func bindExchange(
        _ destination: String, source: String, routingKey: String = "", arguments: FieldTable = FieldTable()
    ) async throws(ClientError) {
        try checkNames(destination, source, routingKey)
        _ = try await call(
            .exchangeBind(
                ExchangeBind(destination: destination, source: source, routingKey: routingKey, arguments: arguments)),
            expecting: ExchangeBindOk.id)
    }

    /// Removes a binding between exchanges.
    ///
    /// - Throws: any `ClientError`.
    public func unbindExchange(
        _ destination: String, source: String, routingKey: String = "", arguments: FieldTable = FieldTable()
    ) async throws(ClientError) {
        try checkNames(destination, source, routingKey)
        _ = try await call(
            .exchangeUnbind(
                ExchangeUnbind(destination: destination, source: source, routingKey: routingKey, arguments: arguments)),
            expecting: ExchangeUnbindOk.id)
    }

    /// Validates names. An empty queue name means the last declared queue, which a recovered channel has forgotten.
    func check(queue: String, _ others: String...) throws(ClientError) {
        guard owner == nil || !queue.isEmpty else {
            throw .invalid("a recovering channel requires an explicit queue name")
        }
        for name in others + [queue] { try checkNames(name) }
    }
}

extension ClientError {
    static func unexpected(_ method: Method) -> ClientError {
        .protocolViolation(AMQPError(.commandInvalid, "unexpected \(method.name)", method: method.id))
    }
}
