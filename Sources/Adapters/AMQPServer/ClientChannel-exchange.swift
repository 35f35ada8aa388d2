import AMQP
import Gateway
import Topology

extension ClientChannel {
    func exchangeDeclare(_ declare: ExchangeDeclare) {
        let request = ExchangeRequest(
            declare.exchange, type: declare.type, durable: declare.durable, autoDelete: declare.autoDelete,
            isInternal: declare.internal, arguments: declare.arguments)
        runOperation(ExchangeDeclare.id) {
            declare.passive ? $0.findExchange(declare.exchange, $1) : $0.declare(request, $1)
        } reply: { [self] in
            if !declare.noWait { send(.exchangeDeclareOk(ExchangeDeclareOk())) }
        }
    }

    func exchangeDelete(_ delete: ExchangeDelete) {
        runOperation(ExchangeDelete.id) {
            $0.deleteExchange(delete.exchange, ifUnused: delete.ifUnused, $1)
        } reply: { [self] in
            if !delete.noWait { send(.exchangeDeleteOk(ExchangeDeleteOk())) }
        }
    }

    func exchangeBind(_ bind: ExchangeBind) {
        let binding = binding(bind.source, to: .exchange(bind.destination), bind.routingKey, bind.arguments)
        runOperation(ExchangeBind.id) {
            $0.bind(binding, $1)
        } reply: { [self] in
            if !bind.noWait { send(.exchangeBindOk(ExchangeBindOk())) }
        }
    }

    func exchangeUnbind(_ unbind: ExchangeUnbind) {
        let binding = binding(unbind.source, to: .exchange(unbind.destination), unbind.routingKey, unbind.arguments)
        runOperation(ExchangeUnbind.id) {
            $0.unbind(binding, $1)
        } reply: { [self] in
            if !unbind.noWait { send(.exchangeUnbindOk(ExchangeUnbindOk())) }
        }
    }

    func binding(_ source: String, to destination: BindingDestination, _ key: String, _ arguments: FieldTable)
        -> Binding
    {
        Binding(
            vhost: vhost, source: source, destination: destination, routingKey: key,
            arguments: TopologyArguments(arguments))
    }
}
