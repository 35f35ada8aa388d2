import AMQP

// The methods of AMQP 0-9-1 with which a link consumes and publishes.
extension LinkConnection: EndConnection {
    func prepareSource(for role: any LinkRole, prefetch: UInt16, done: @escaping (SourceQueue) -> Void) {
        self.prefetch = prefetch
        role.prepareSource(self) { [self] queue in synchronize { done(queue) } }
    }

    /// Sets the prefetch count. The reply also shows that the broker has taken all earlier acknowledgements.
    private func synchronize(then next: @escaping () -> Void) {
        call(.basicQos(BasicQos(prefetchCount: prefetch))) { _ in next() }
    }

    func consume(from queue: SourceQueue, done: @escaping () -> Void) {
        let consume = BasicConsume(
            queue: queue.name, consumerTag: queue.consumerTag, arguments: queue.consumerArguments)
        call(.basicConsume(consume)) { [self] reply in
            guard case .basicConsumeOk(let accepted) = reply else { return fail("unexpected \(reply.name)") }
            consumerTag = accepted.consumerTag
            done()
        }
    }

    func cancelConsumer(done: @escaping () -> Void) {
        call(.basicCancel(BasicCancel(consumerTag: consumerTag))) { _ in done() }
    }

    func closeSource(then done: @escaping () -> Void) {
        synchronize { [self] in close(then: done) }
        setReading(true)
    }

    /// `basic.nack` has no reason.
    var refusalReason: String? { nil }

    func prepareTarget(for role: any LinkRole, done: @escaping () -> Void) {
        role.prepareTarget(self) { [self] in call(.confirmSelect(ConfirmSelect())) { _ in done() } }
    }
}
