import AMQP
import AMQP10
import Gateway
import Logging
import Primitives
import Topology

/// The role of a shovel: its declarations at both ends, and its changes to messages.
final class ShovelRole: LinkRole {
    let options: LinkOptions
    private let id: LinkID
    private let definition: ShovelDefinition
    private let context: LinkContext
    private let buffer: ShovelBuffer?
    private var hasWarned = false

    init(_ id: LinkID, token: UInt64, _ definition: ShovelDefinition, _ context: LinkContext) {
        self.id = id
        self.definition = definition
        self.context = context
        var options = LinkOptions(sourceURIs: definition.sourceURIs, targetURIs: definition.targetURIs)
        options.prefetch = definition.prefetch
        options.reconnectDelay = definition.reconnectDelay
        options.deleteAfter = definition.deleteAfter
        options.deleteAfterDuration = definition.deleteAfterDuration
        if case .count(let count) = definition.deleteAfter {
            options.prefetch = max(1, min(options.prefetch, UInt16(clamping: count)))
        }
        options.mayLoop = definition.deleteAfter == .never
        if case .queue = definition.target { options.hasSingleTarget = true }
        if case .address(let address) = definition.target { options.amqp10Target = address }
        if case .address(let address) = definition.source {
            options.amqp10Source = SourceQueue(
                address, consumerTag: definition.consumerTag, consumerArguments: definition.consumerArguments)
        }
        options.streamSource = StreamSource(definition)
        self.options = options
        buffer = ShovelBuffer(id, token: token, definition)
    }

    var wantsMessages: Bool { true }

    func update(_ link: Link, topologyChanged: Bool) {
        guard definition.asksForDeduplication, !hasWarned else { return }
        hasWarned = true
        context.gateway.logger.warning(
            "'dest-deduplicate' has no effect: a message that another broker redelivers is stored again",
            metadata: id.metadata)
    }

    // MARK: Declaring

    func prepareSource(_ source: LinkConnection, done: @escaping (SourceQueue) -> Void) {
        declare(definition.sourceDeclarations[...], at: source) { [self] in findSource(at: source, done: done) }
    }

    private func declare(_ methods: ArraySlice<Method>, at source: LinkConnection, then next: @escaping () -> Void) {
        guard let buffer, let index = methods.firstIndex(where: buffer.isDeclared) else {
            return source.require(all: methods, then: next)
        }
        source.require(all: methods[..<index]) { [self] in
            buffer.declare(at: source, in: context.gateway.node.topology) { [self] result in
                if case .failure(let channelError) = result { return source.fail(channelError.text) }
                declare(methods[(index + 1)...], at: source, then: next)
            }
        }
    }

    private func findSource(at source: LinkConnection, done: @escaping (SourceQueue) -> Void) {
        let finish = { [definition] (name: String, length: UInt32) in
            done(
                SourceQueue(
                    name, consumerTag: definition.consumerTag, consumerArguments: definition.consumerArguments,
                    length: length))
        }
        switch definition.source {
        case .queue(let name):
            let arguments = definition.isSourcePredeclared ? nil : definition.sourceQueueArguments
            source.ensureQueue(name, declaring: arguments) { finish(name, $0) }
        case .exchange(let exchange, let key):
            declareBuffer(at: source) { name in
                source.require(.queueBind(QueueBind(queue: name, exchange: exchange, routingKey: key))) { _ in
                    finish(name, 0)
                }
            }
        case .address: preconditionFailure("an AMQP 1.0 source has an AMQP 0-9-1 connection")
        }
    }

    /// Declares a durable buffer queue, which loses nothing while the shovel is down. If that is refused, falls back to
    /// an exclusive queue with a generated name, which is all that a user set up for RabbitMQ's shovels may be allowed.
    private func declareBuffer(at source: LinkConnection, then next: @escaping (String) -> Void) {
        let useDeclaredQueue = { (reply: Method) in
            guard case .queueDeclareOk(let declared) = reply else { return source.fail("unexpected \(reply.name)") }
            next(declared.queue)
        }
        buffer?.declare(at: source, in: context.gateway.node.topology) { result in
            switch result {
            case .success(let reply): useDeclaredQueue(reply)
            case .failure(let channelError) where channelError.code == ReplyCode.accessRefused.rawValue:
                source.require(.queueDeclare(QueueDeclare(exclusive: true)), then: useDeclaredQueue)
            case .failure(let channelError): source.fail(channelError.text)
            }
        }
    }

    func prepareTarget(_ target: LinkConnection, done: @escaping () -> Void) {
        target.require(all: definition.targetDeclarations[...]) { [self] in findTarget(at: target, done: done) }
    }

    private func findTarget(at target: LinkConnection, done: @escaping () -> Void) {
        switch definition.target {
        case .queue(let name):
            let arguments = definition.isTargetPredeclared ? nil : definition.targetQueueArguments
            target.ensureQueue(name, declaring: arguments) { _ in done() }
        case .exchange(let name?, _) where !name.isEmpty:
            // A user who may not look at the exchange may still be allowed to publish to it.
            target.ask(.exchangeDeclare(ExchangeDeclare(exchange: name, passive: true))) { result in
                guard case .failure(let channelError) = result, channelError.code == ReplyCode.notFound.rawValue else {
                    return done()
                }
                target.fail(channelError.text)
            }
        case .exchange, .address: done()
        }
    }

    var needsCleanUp: Bool { buffer != nil }

    func cleanUp(_ source: LinkConnection, _ reason: CleanUpReason, done: @escaping () -> Void) {
        guard let buffer else { return done() }
        let name = buffer.name
        let delete = { source.ask(.queueDelete(QueueDelete(queue: name))) { _ in done() } }
        if reason == .deleted, case .exchange = definition.source { return delete() }
        // Keep a queue that still has messages, because the operator has not asked to drop them.
        buffer.unbind(at: source)
        source.ask(.queueDeclare(QueueDeclare(queue: name, passive: true))) { [self] result in
            guard case .success(.queueDeclareOk(let queue)) = result else { return done() }
            guard queue.messageCount > 0 else { return delete() }
            context.gateway.logger.warning(
                "the shovel's former queue still has messages, and stays until you delete it",
                metadata: id.metadata.merging(["queue": "\(name)"]) { $1 })
            done()
        }
    }

    // MARK: Messages

    func rewrite(_ messages: inout [LinkMessage], from source: LinkURI, to target: LinkURI) {
        let (exchange, key): (Bytes?, Bytes?)
        switch definition.target {
        case .queue(let name): (exchange, key) = (Bytes(), Bytes(name))
        case .exchange(let name, let routingKey):
            (exchange, key) = (name.map { Bytes($0) }, routingKey.map { Bytes($0) })
        case .address: return rewriteForAMQP10(&messages)
        }
        if options.amqp10Source != nil { messages.convertToAMQP091() }
        for index in messages.indices {
            if definition.keepsRouting {
                messages[index].origin = (messages[index].exchange, messages[index].routingKey)
            }
            if let exchange { messages[index].exchange = exchange }
            if let key { messages[index].routingKey = key }
        }
        let overrides = definition.publishProperties
        guard definition.addsForwardHeaders || definition.addsTimestampHeader || !overrides.flags.isEmpty else {
            return
        }
        let record = definition.addsForwardHeaders ? forwardRecord(from: source, to: target) : nil
        let seconds = Int64(clamping: context.gateway.node.wallTime.milliseconds / 1_000)
        for index in messages.indices {
            // Forward undecodable properties unchanged; the target validates them.
            guard
                var properties = try? messages[index].properties.withUnsafeBytes({ try BasicProperties(decoding: $0) })
            else { continue }
            properties.replace(by: overrides)
            var headers = properties.headers ?? FieldTable()
            if let record {
                let earlierRecords: [FieldValue] =
                    if case .array(let list)? = headers["x-shovelled"] { list } else { [] }
                headers["x-shovelled"] = .array([record] + earlierRecords)
            }
            if definition.addsTimestampHeader { headers["x-shovelled-timestamp"] = .int64(seconds) }
            if !headers.isEmpty { properties.headers = headers }
            messages[index].properties = properties.encoded()
        }
    }

    /// The shovel's forwarding marks are annotations, so that the bare message is unchanged.
    private func rewriteForAMQP10(_ messages: inout [LinkMessage]) {
        if options.amqp10Source == nil { messages.convertToAMQP10() }
        var changes = definition.sectionChanges
        func annotate(_ name: String, _ value: AMQP10Value) {
            changes.annotations.removeAll { $0.key.text == name }
            changes.annotations.append(AMQP10Value.Pair(.symbol(name), value))
        }
        if definition.addsForwardHeaders {
            annotate("x-opt-shovelled-by", .string(context.clusterName))
            annotate("x-opt-shovel-type", .string(id.shovelType))
            annotate("x-opt-shovel-name", .string(id.name))
        }
        if definition.addsTimestampHeader {
            annotate("x-opt-shovelled-timestamp", .long(Int64(clamping: context.gateway.node.wallTime.milliseconds)))
        }
        changes.apply(to: &messages)
    }

    private func forwardRecord(from source: LinkURI, to target: LinkURI) -> FieldValue {
        var fields: [(String, String?)] = [
            ("shovelled-by", context.clusterName), ("shovel-type", id.shovelType), ("shovel-name", id.name),
            ("shovel-vhost", id.isStatic ? nil : id.vhost), ("src-uri", source.redacted), ("dest-uri", target.redacted),
        ]
        switch definition.source {
        case .queue(let name): fields.append(("src-queue", name))
        case .exchange(let name, let key): fields += [("src-exchange", name), ("src-exchange-key", key)]
        case .address(let address): fields.append(("src-address", address))
        }
        switch definition.target {
        case .queue(let name): fields.append(("dest-queue", name))
        case .exchange(let name, let key): fields += [("dest-exchange", name), ("dest-exchange-key", key)]
        case .address(let address): fields.append(("dest-address", address))
        }
        return .table(FieldTable(fields.compactMap { name, text in text.map { FieldTable.Field(name, .string($0)) } }))
    }
}

extension BasicProperties {
    /// Copies every property that `other` has, except for the headers.
    fileprivate mutating func replace(by other: BasicProperties) {
        let textProperties: [WritableKeyPath<BasicProperties, String?>] = [
            \.contentType, \.contentEncoding, \.correlationID, \.replyTo, \.expiration, \.messageID, \.type, \.userID,
            \.appID, \.clusterID,
        ]
        guard !other.flags.isEmpty else { return }
        for text in textProperties where other[keyPath: text] != nil { self[keyPath: text] = other[keyPath: text] }
        deliveryMode = other.deliveryMode ?? deliveryMode
        priority = other.priority ?? priority
        timestamp = other.timestamp ?? timestamp
    }
}
