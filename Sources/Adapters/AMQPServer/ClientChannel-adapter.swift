import AMQP
import Gateway

extension ClientChannel: AdapterChannel {
    func fail(_ refusal: Refusal) { report(AMQPError(refusal)) }

    func describe(_ snapshot: inout ChannelSnapshot) {
        snapshot.prefetch = prefetch
        if isClosing { snapshot.state = "closing" }
    }
}
