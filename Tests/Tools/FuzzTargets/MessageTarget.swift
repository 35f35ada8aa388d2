import AMQP
import Messages
import Primitives

extension FuzzTarget {
    /// A stored message, as it comes from a disk, a peer or a backup.
    static let message = FuzzTarget(
        name: "message", maximumLength: 4_096, seeds: { MessageTarget.seeds() }, run: { MessageTarget.run($0) })
}

private enum MessageTarget {
    static func run(_ input: UnsafeRawBufferPointer) {
        let format = input.count > 2 && input.starts(with: [0, 0]) ? input[2] : nil
        let isAMQP10 = format == MessageFormat.amqp10.rawValue
        let view: MessageView
        do {
            view = try MessageView(input)
        } catch {
            if isAMQP10, case .malformed = error { return }
            promise(error == format.map { .unknownFormat($0) } ?? .malformed(.truncated), "the failure names its cause")
            return
        }
        promise(format == nil || isAMQP10, "an unknown format is not read as an envelope")
        promise((view.format == .amqp10) == isAMQP10, "the view has the message's format")
        if let properties = view.decodedProperties {
            let hasTrace = properties.headers?["x-trace"] != nil
            promise((view.header("x-trace") != nil) == hasTrace, "the header lookup agrees with the decoder")
        } else {
            promise(view.header("x-trace") == nil, "malformed properties have no headers")
        }
        var head = EnvelopeHead()
        head.begin(
            exchange: view.exchange, routingKey: view.routingKey, deaths: view.deaths,
            extraRoutingKeys: view.extraRoutingKeys,
            format: view.format)
        head.finish(properties: view.properties)
        let written = head.message(body: view.body)
        promise(input[0] == 0 || written == Bytes(copying: input), "a message without further keys has one encoding")
        written.withUnsafeBytes { buffer in
            guard let again = try? MessageView(buffer) else { return promise(false, "a written message can be read") }
            promise(parts(again) == parts(view) && again.format == view.format, "the parts survive a round trip")
            promise(
                again.deaths == view.deaths && again.extraRoutingKeys == view.extraRoutingKeys,
                "so do the broker's notes")
        }
    }

    private static func parts(_ view: MessageView) -> [Bytes] {
        [view.exchange, view.routingKey, view.properties, view.body].map { Bytes(copying: $0) }
    }

    static func seeds() -> [[UInt8]] {
        var traced = BasicProperties()
        traced.headers = ["x-trace": "t", "CC": .array(["a"])]
        traced.priority = 3
        var seeds: [[UInt8]] = [[0, 0, 1], [0, 0, 2, 1, 2, 3]]
        for (properties, format) in [(BasicProperties(), MessageFormat.amqp091), (traced, .amqp091), (traced, .amqp10)]
        {
            for (deaths, keys) in [
                (0, nil), (2, nil), (1, ExtraRoutingKeys(hidden: [Bytes("b")], ignoresCCHeader: true)),
            ] {
                var head = EnvelopeHead()
                Bytes("name").withUnsafeBytes {
                    head.begin(exchange: $0, routingKey: $0, deaths: deaths, extraRoutingKeys: keys, format: format)
                }
                properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
                seeds.append(Bytes("body").withUnsafeBytes { head.message(body: $0) }.toArray())
            }
        }
        return seeds
    }
}
