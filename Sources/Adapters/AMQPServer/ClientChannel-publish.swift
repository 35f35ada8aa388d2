import AMQP
import Gateway
import Messages
import Primitives

// Passes the frames of a publish to the channel's publisher, and writes its confirms and returns.
extension ClientChannel {
    func confirmSelect(_ select: ConfirmSelect) throws(AMQPError) {
        guard gatewayChannel.transaction == nil else {
            throw AMQPError(.preconditionFailed, "cannot switch from tx to confirm mode", method: ConfirmSelect.id)
        }
        publisher.confirms.mode = .confirming
        if !select.noWait { send(.confirmSelectOk(ConfirmSelectOk())) }
    }

    // MARK: Frames

    @inline(__always)
    func beginPublish(_ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        let arguments = try PublishArguments(payload: payload)
        if arguments.immediate { throw AMQPError(.notImplemented, "immediate=true", method: BasicPublish.id) }
        try mappingRefusal(for: BasicPublish.id) { () throws(Refusal) in
            try publisher.begin(
                exchange: arguments.exchange, routingKey: arguments.routingKey, mandatory: arguments.mandatory)
        }
        if publisher.mustSuspend { suspend() }
    }

    /// Defers the message's content and the channel's later frames.
    private func suspend() {
        let token = begin(BasicPublish.id)
        publisher.pacer.whenResumed { [self] in finish(token) { () throws(AMQPError) in } }
    }

    func contentHeader(_ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        try content.expectHeader()
        let header = try ContentHeader(payload: payload)
        try mappingRefusal(for: BasicPublish.id) { () throws(Refusal) in try publisher.checkSize(header.bodySize) }
        let isComplete = try content.header(bodySize: header.bodySize)
        let scan = try PropertyScan(header.properties)
        try mappingRefusal(for: BasicPublish.id) { () throws(Refusal) in
            try publisher.describe(scan, header.properties, bodySize: Int(header.bodySize), hasBody: false)
            guard let mark = linkMark else { return }
            linkMark = nil
            try publisher.message.mark(fingerprint: mark.fingerprint, mayRepeat: mark.mayRepeat)
        }
        if isComplete { try finishPublish(UnsafeRawBufferPointer(start: nil, count: 0)) }
    }

    func contentBody(_ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        let isComplete = try content.body(count: payload.count)
        if isComplete && body.isEmpty { return try finishPublish(payload) }
        if body.isEmpty { body.reserve(publisher.bodySize) }
        body.write(payload)
        if publisher.bodySize >= OutgoingBody.minSize {
            publisher.reservation.reserve(received: body.count, of: publisher.bodySize)
        }
        guard isComplete else { return }
        let completeBody = body.take()
        try completeBody.withUnsafeBytes { bytes throws(AMQPError) in try finishPublish(bytes) }
    }

    @inline(__always)
    private func finishPublish(_ body: UnsafeRawBufferPointer) throws(AMQPError) {
        let isRouted = try mappingRefusal(for: BasicPublish.id) { () throws(Refusal) in
            try publisher.finish(body, age: replayedAge)
        }
        if !isRouted {
            finishAfterMetadataSync(Bytes(copying: body))
        } else if publisher.mustWait {
            awaitPublisher()
        }
    }

    /// Defers the channel's next frames until the publisher is ready for them.
    private func awaitPublisher() {
        let token = begin(BasicPublish.id)
        publisher.pacer.whenReady { [self] in finish(token) { () throws(AMQPError) in } }
    }

    /// Finishes a publish once the metadata is current, and defers the channel's later frames until then.
    private func finishAfterMetadataSync(_ body: Bytes) {
        let token = begin(BasicPublish.id)
        publisher.finishAfterMetadataSync(body) { [self] refusal in
            finish(token) { () throws(AMQPError) in if let refusal { throw AMQPError(refusal, method: BasicPublish.id) }
            }
        }
    }

    // MARK: Answers

    func returned(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer) {
        let start = output.bytes.count
        head.withParts { exchange, key, properties in
            output.bytes.writeReturn(channel: number, .noRoute, exchange: exchange, routingKey: key)
            PropertyTrimmer.returned(properties, maxSize: gatewayChannel.connection.propertiesLimit).withUnsafeBytes {
                output.bytes.writeContent(
                    channel: number, properties: $0, body: body, frameMax: connection.tuning.frameMax)
            }
        }
        output.noteReply(from: start)
        output.didWrite()
    }

    func confirmsAreDue() {
        connection.confirming.append(self)
        connection.markDirty()
    }

    func writeConfirms() {
        guard !hasEnded && gatewayChannel.transaction == nil else { return }
        publisher.confirms.take { answer in
            guard !answer.isCoveredByNext else { return }
            if answer.isAck {
                output.bytes.writeAck(channel: number, deliveryTag: answer.tag, multiple: answer.multiple)
            } else {
                output.bytes.writeNack(
                    channel: number, deliveryTag: answer.tag, multiple: answer.multiple, requeue: false)
            }
        }
    }
}
