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
        let deadLetters = "'x-dead-letter-exchange' and 'x-dead-letter-routing-key'"
        // One entry for each library, in the order of the enum's cases.
        let calls =
            switch kind {
            case .noReconnection:
                [
                    "connect again after an exception, and after the on_close_callback of a pika.Connection",
                    "call connect() again after an exception, or use connect_robust() behind a load balancer",
                    "use publish(retry=True) and ConsumerMixin",
                    "keep automatically_recover: true, or rescue the error and start a new connection",
                    "catch AMQPExceptionInterface and connect again",
                    "catch IOException, TimeoutException and ShutdownSignalException, and call newConnection() again",
                    "watch NotifyClose() and Dial() again",
                ]
            case .singleAddress:
                [
                    "try each node's parameters in turn", "try each URL with connect()",
                    "separate the URLs with semicolons", "use Bunny.new(addresses: [...])",
                    "use AMQPStreamConnection::create_connection($hosts)", "use factory.newConnection(addresses)",
                    "Dial() each URL in turn",
                ]
            case .noResubscription:
                [
                    "call basic_consume() inside the reconnection loop", "call queue.consume() on each new connection",
                    "use ConsumerMixin", "call subscribe on each new connection",
                    "call basic_consume() inside the reconnection loop",
                    "call basicConsume() inside the reconnection loop", "call Consume() on each new channel",
                ]
            case .noConfirms:
                [
                    "call channel.confirm_delivery(), with a callback if you use pika.Connection",
                    "use connection.channel(publisher_confirms=True)",
                    "use transport_options={'confirm_publish': True}", "call confirm_select and wait_for_confirms",
                    "call confirm_select() and wait_for_pending_acks_returns(5)",
                    "call confirmSelect() and waitForConfirms(5000)", "call Confirm(false) and read NotifyPublish()",
                ]
            case .notResent:
                [
                    "repeat basic_publish() if it raises, and with pika.Connection unless the callback gets an Ack",
                    "repeat await exchange.publish(timeout=5) after an exception",
                    "use confirm_publish, and repeat publish(confirm_timeout=5) after an exception",
                    "set automatically_recover: false, and publish again unless wait_for_confirms returns true",
                    "publish again if wait_for_pending_acks_returns(5) throws, and throw from set_nack_handler()",
                    "turn automatic recovery off, and publish again unless waitForConfirms(5000) returns true",
                    "publish again unless NotifyPublish() gives a confirmation with Ack",
                ]
            case .automaticAcknowledgement:
                [
                    "use basic_consume(auto_ack=False)", "use queue.consume(no_ack=False)",
                    "use Consumer(no_ack=False)", "use subscribe(manual_ack: true)",
                    "pass no_ack = false to basic_consume()", "pass autoAck = false to basicConsume()",
                    "pass autoAck = false to Consume()",
                ]
            case .neverAcknowledged, .stalled, .repeated, .clientError:
                [
                    "call either channel.basic_ack() or channel.basic_reject(), once",
                    "use async with message.process(requeue=True), and no ack() inside it",
                    "call either message.ack() or message.requeue(), once",
                    "call either channel.ack(tag) or channel.reject(tag, true), once",
                    "call either $message->ack() or $message->reject(), once",
                    "call either basicAck(tag, false) or basicReject(tag, true), once",
                    "call either delivery.Ack(false) or delivery.Reject(true), once",
                ]
            case .unroutable:
                [
                    "use basic_publish(mandatory=True), and with pika.Connection also add_on_return_callback()",
                    "use connection.channel(on_return_raises=True)",
                    "use Producer(on_return=…) and publish(mandatory=True)",
                    "call on_return and publish(mandatory: true) on the same exchange object",
                    "pass mandatory = true, and use set_return_listener() with wait_for_pending_acks_returns(5)",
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
            case .discarded, .dropped: Self.declarations.map { "pass \(deadLetters) to \($0)" }
            case .parked, .endlessRedelivery:
                Self.declarations.map { "pass 'x-delivery-limit', \(deadLetters) to \($0)" }
            case .deleted:
                [
                    "use queue_declare(name, durable=True)", "use declare_queue(name, durable=True)",
                    "use Queue(name, durable=True)", "use channel.queue(name, durable: true)",
                    "use queue_declare($name, durable: true, auto_delete: false)",
                    "use queueDeclare(name, true, false, false, arguments)",
                    "use QueueDeclare(name, true, false, false, false, arguments)",
                ]
            case .missedHeartbeats:
                [
                    "use pika.Connection, which runs the handler in another thread",
                    "use await asyncio.to_thread(job)",
                    "call message.channel.connection.send_heartbeat() every few seconds of the job",
                    "run a job that holds Ruby's global lock in another process",
                    "call $connection->checkHeartBeat() during the job", "look for long pauses of the JVM",
                    "look for long pauses of the process",
                ]
            case .reusedPublishingID: Self.allCases.map { _ in "number the messages outside the reconnection loop" }
            case .noReply:
                [
                    "use replies.get(timeout=5)", "use asyncio.wait_for(reply, 5)", "use drain_events(timeout=5)",
                    "use Timeout.timeout(5) { replies.pop }", "use $channel->wait(timeout: 5)",
                    "use replies.poll(5, TimeUnit.SECONDS)", "select on the reply and time.After(5 * time.Second)",
                ]
            }
        return "In \(rawValue), \(calls[Self.allCases.firstIndex(of: self) ?? 0])."
    }

    /// Where each library takes a queue's arguments.
    private static let declarations = [
        "queue_declare(arguments=…)", "declare_queue(arguments=…)", "Queue(queue_arguments=…)",
        "channel.queue(arguments: …)", "queue_declare(arguments: new AMQPTable(…))", "queueDeclare()", "QueueDeclare()",
    ]
}
