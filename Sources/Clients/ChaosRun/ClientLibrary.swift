/// The client libraries for which a finding can suggest a specific fix.
enum ClientLibrary: String, CaseIterable {
    case pika
    case aioPika = "aio-pika"
    case kombu
    case bunny = "Bunny"
    case php = "php-amqplib"
    case java = "the Java client"
    case go = "amqp091-go"

    /// - Parameter product: the value of `ClientActivity.library`.
    init?(product: String?) {
        let productNames: [(String, ClientLibrary)] = [
            ("pika python", .pika), ("aiormq", .aioPika), ("py-amqp", .kombu), ("bunny", .bunny),
            ("rabbitmq java", .java), ("streadway/amqp", .go), ("amqp091-go", .go), ("amqp 0.9.1 client", .go),
        ]
        // The amqplib of Node.js differs from that of PHP only in case.
        guard
            let library = product == "AMQPLib"
                ? .php : productNames.first(where: { product?.lowercased().contains($0.0) == true })?.1
        else { return nil }
        self = library
    }

    /// The call or setting that fixes a finding.
    func call(for kind: Finding.Kind) -> String {
        // One entry for each library, in the order of the enum's cases.
        let calls =
            switch kind {
            case .noReconnection:
                [
                    "catch pika.exceptions.AMQPError and open a new BlockingConnection", "use connect_robust()",
                    "use Connection.ensure(), or publish(retry=True)", "keep automatically_recover: true",
                    "catch AMQPExceptionInterface and connect again", "use factory.setAutomaticRecoveryEnabled(true)",
                    "watch NotifyClose() and Dial() again",
                ]
            case .singleAddress:
                [
                    "pass a list of parameters to BlockingConnection", "try each URL with connect()",
                    "separate the URLs with semicolons", "use Bunny.new(addresses: [...])",
                    "use AMQPStreamConnection::create_connection($hosts)", "use factory.newConnection(addresses)",
                    "Dial() each URL in turn",
                ]
            case .noResubscription:
                [
                    "call basic_consume() inside the reconnection loop", "use connect_robust()", "use ConsumerMixin",
                    "keep recover_from_connection_close: true", "call basic_consume() inside the reconnection loop",
                    "use factory.setTopologyRecoveryEnabled(true)", "call Consume() on each new channel",
                ]
            case .noConfirms:
                [
                    "call channel.confirm_delivery()", "use connection.channel(publisher_confirms=True)",
                    "use transport_options={'confirm_publish': True}", "call confirm_select and wait_for_confirms",
                    "call confirm_select() and wait_for_pending_acks()",
                    "call confirmSelect() and waitForConfirmsOrDie()",
                    "call Confirm(false) and read NotifyPublish()",
                ]
            case .notResent:
                [
                    "repeat basic_publish() after an exception", "repeat await exchange.publish() after an exception",
                    "use confirm_publish and publish(retry=True)",
                    "publish again unless wait_for_confirms returns true",
                    "publish again if wait_for_pending_acks() throws, or from set_nack_handler()",
                    "publish again if waitForConfirmsOrDie() throws",
                    "publish again unless NotifyPublish() gives a confirmation with Ack",
                ]
            case .automaticAcknowledgement:
                [
                    "use basic_consume(auto_ack=False)", "use queue.consume(no_ack=False)",
                    "use Consumer(no_ack=False)",
                    "use subscribe(manual_ack: true)", "pass no_ack = false to basic_consume()",
                    "pass autoAck = false to basicConsume()", "pass autoAck = false to Consume()",
                ]
            case .neverAcknowledged:
                [
                    "call channel.basic_ack(method.delivery_tag)", "use async with message.process()",
                    "call message.ack()",
                    "call channel.ack(delivery_info.delivery_tag)", "call $message->ack()",
                    "call channel.basicAck(tag, false)", "call delivery.Ack(false)",
                ]
            case .unroutable:
                [
                    "use basic_publish(mandatory=True)", "use connection.channel(on_return_raises=True)",
                    "use publish(mandatory=True) and on_return", "use publish(mandatory: true) and on_return",
                    "pass mandatory = true, and use set_return_listener()",
                    "pass mandatory = true, and use addReturnListener()",
                    "pass mandatory = true, and read NotifyReturn()",
                ]
            case .noHeartbeat:
                [
                    "set heartbeat=10 in the parameters", "add ?heartbeat=10 to the URL",
                    "use Connection(heartbeat=10) and call heartbeat_check()", "use Bunny.new(heartbeat: 10)",
                    "pass heartbeat = 10 to the connection", "use factory.setRequestedHeartbeat(10)",
                    "set Heartbeat in DialConfig()",
                ]
            case .noPrefetch:
                [
                    "call basic_qos(prefetch_count=20)", "call channel.set_qos(prefetch_count=20)",
                    "use Consumer(prefetch_count=20)", "call channel.prefetch(20)", "call basic_qos(0, 20, false)",
                    "call channel.basicQos(20)", "call Qos(20, 0, false)",
                ]
            }
        return "In \(rawValue), \(calls[Self.allCases.firstIndex(of: self) ?? 0])."
    }
}
