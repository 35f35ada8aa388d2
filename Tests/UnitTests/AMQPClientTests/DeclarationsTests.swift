import AMQP
import AMQPClient
import Testing

@Suite struct DeclarationsTests {
    private func makeDeclarations(autoDelete: Bool) -> Declarations {
        var declarations = Declarations()
        for name in ["outer", "inner"] {
            declarations.record(.exchangeDeclare(ExchangeDeclare(exchange: name, autoDelete: autoDelete)))
        }
        declarations.record(.exchangeBind(ExchangeBind(destination: "inner", source: "outer")))
        declarations.record(.queueDeclare(QueueDeclare(queue: "q", autoDelete: autoDelete)))
        for _ in 0..<2 { declarations.record(.queueBind(QueueBind(queue: "q", exchange: "inner"))) }
        declarations.record(.queueDeclare(QueueDeclare(queue: "theirs", passive: true)))
        return declarations
    }

    @Test func bindingsAreReplayedLastAndRemovedWithEitherEnd() {
        var declarations = makeDeclarations(autoDelete: false)
        declarations.abandon(queue: "q")
        #expect(
            declarations.methods.map(\.id) == [
                ExchangeDeclare.id, ExchangeDeclare.id, QueueDeclare.id, ExchangeBind.id, QueueBind.id,
            ])
        declarations.record(.exchangeDelete(ExchangeDelete(exchange: "inner")))
        #expect(declarations.methods.map(\.id) == [ExchangeDeclare.id, QueueDeclare.id])
        declarations.record(.queueDelete(QueueDelete(queue: "q")))
        #expect(declarations.methods == [.exchangeDeclare(ExchangeDeclare(exchange: "outer"))])
    }

    @Test func autoDeletedObjectsAreNotReplayed() {
        var declarations = makeDeclarations(autoDelete: true)
        declarations.abandon(queue: "q")
        #expect(declarations.methods.isEmpty)
    }
}
