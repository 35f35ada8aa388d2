import AMQP
import AMQP10
import Primitives

/// The properties and the body of an AMQP 0-9-1 message, with the lossless conversions from and to AMQP 1.0.
/// The body is read in place, so the content must not outlive the buffer that it was made from.
struct AMQP091Content {
    var properties: BasicProperties
    /// The parts of the body, in order.
    var body: [UnsafeRawBufferPointer]

    private init(properties: BasicProperties, body: [UnsafeRawBufferPointer]) {
        self.properties = properties
        self.body = body
    }

    /// Converts the body of an envelope in the format of AMQP 1.0, and applies the broker's properties.
    init(amqp10 envelope: MessageView) {
        let brokerProperties = envelope.decodedProperties ?? BasicProperties()
        guard let message = try? AMQP10Message(envelope.body) else {
            // The message is beyond the limits of the decoder, but a consumer may still be able to read it.
            self.init(properties: brokerProperties, body: [envelope.body])
            properties.type = BodyLayout.encodedType.description
            return
        }
        self.init(message, ttl: brokerProperties.expiration.flatMap { UInt32($0) }.map { .uint($0) } ?? .null)
        // Use the user ID that the broker has validated.
        properties[bytes: .userID] = brokerProperties[bytes: .userID]
        for field in brokerProperties.headers?.fields ?? [] { properties.setHeader(field.name, field.value) }
    }

    /// - Parameter ttl: replaces the one in the message's header.
    init(_ message: AMQP10Message, ttl: AMQP10Value) {
        var (layout, parts) = BodyLayout.of(message)
        let mapping = ItemMapping(isTypeTaken: layout == .encoded)
        let attachedOriginals = message[annotation: ConversionName.properties]?.textOrBinary?.withUnsafeBytes {
            try? BasicProperties(decoding: $0)
        }
        var items = [AMQP10Item(header: .durable, .boolean(message[.durable] == .boolean(true)))]
        if case .ubyte = message[.priority] { items.append(AMQP10Item(header: .priority, message[.priority])) }
        if case .uint = ttl { items.append(AMQP10Item(header: .ttl, ttl)) }
        items += AMQP10Item.items(of: message).filter { !ConversionName.isAddedAnnotation($0.annotationName) }
        // The broker acts on the user and on the expiration, so an annotation must not introduce them.
        let restorableItems = (attachedOriginals.map { AMQP091Item.items(of: $0) } ?? []).filter {
            $0.property != .userID && ($0.property != .expiration || mapping.amqp10($0) != nil)
        }
        let (converted, originals) = ItemConversion(forward: mapping.amqp091, backward: mapping.amqp10)
            .convert(items, restoring: restorableItems)

        var properties = BasicProperties(converted)
        if properties.headers == nil, attachedOriginals?.headers?.isEmpty == true { properties.headers = FieldTable() }
        if properties.deliveryMode == 1, message[annotation: ConversionName.noDeliveryMode] == .boolean(true) {
            properties.deliveryMode = nil
        }
        if !originals.isEmpty {
            let sections = AMQP10Sections(originals)
            let encoded = Bytes { writer in
                sections.appendHead(to: &writer)
                sections.appendFooter(to: &writer)
            }
            properties.setHeader(ConversionName.sections, .bytes(encoded))
        }

        if layout == .encoded { properties.type = BodyLayout.encodedType.description }
        let hasEncodedType = properties.type == BodyLayout.encodedType.description
        if hasEncodedType, case .encoded(let sections) = message.body {
            layout = .encoded
            parts = [sections]
        }
        if let header = layout.header, layout != .data || hasEncodedType && BodyLayout.isEncoded(parts[0]) {
            properties.setHeader(ConversionName.body, .string(header))
        }
        self.properties = properties
        body = parts
    }

    /// Appends the sections of the AMQP 1.0 message that is equivalent to an envelope in the format of AMQP 0-9-1.
    static func appendAMQP10(of envelope: MessageView, to writer: inout ByteWriter) {
        var properties = envelope.decodedProperties ?? BasicProperties()
        let hasEncodedType = properties.type == BodyLayout.encodedType.description
        let layout =
            properties.headers?[ConversionName.body]?.text.flatMap { BodyLayout(header: $0, body: envelope.body) }
            ?? (hasEncodedType && BodyLayout.isEncoded(envelope.body) ? .encoded : .data)
        // A string or binary value keeps the type marker as an annotation, or it would convert back to plain bytes.
        let mapping = ItemMapping(isTypeTaken: layout == .encoded && BodyLayout.plainValue(envelope.body) == nil)
        if mapping.isTypeTaken { properties.type = nil }
        let attachedOriginals = properties.headers?[ConversionName.sections]?.rawBytes?.withUnsafeBytes {
            (try? AMQP10Message($0)).map { AMQP10Item.items(of: $0) }
        }
        // The broker validates the user and the route, so a header must not introduce them.
        let restorableItems = (attachedOriginals ?? []).filter {
            $0.propertyField != .userID && !ConversionName.isAddedAnnotation($0.annotationName)
        }
        let items = AMQP091Item.items(of: properties).filter { !ConversionName.isAddedHeader($0.field.name) }
        let (converted, originals) = ItemConversion(forward: mapping.amqp10, backward: mapping.amqp091)
            .convert(items, restoring: restorableItems)

        var routeAnnotations = [
            (ConversionName.exchange, envelope.exchange), (ConversionName.routingKey, envelope.routingKey),
        ]
        .map { AMQP10Item(annotation: $0.0, AMQP10Value(.longString(Bytes(copying: $0.1)))) }
        if properties.deliveryMode == nil {
            routeAnnotations.append(AMQP10Item(header: .durable, .boolean(false)))
            routeAnnotations.append(AMQP10Item(annotation: ConversionName.noDeliveryMode, .boolean(true)))
        }
        var originalProperties = BasicProperties(originals)
        if properties.headers?.isEmpty == true { originalProperties.headers = FieldTable() }
        if !originalProperties.flags.isEmpty {
            routeAnnotations.append(
                AMQP10Item(annotation: ConversionName.properties, .binary(originalProperties.encoded())))
        }
        let sections = AMQP10Sections(routeAnnotations + converted)
        sections.appendHead(to: &writer)
        layout.appendSections(of: envelope.body, to: &writer)
        sections.appendFooter(to: &writer)
    }
}

extension AMQP10Message {
    subscript(annotation name: String) -> AMQP10Value? { annotations.first { $0.key.text == name }?.value }
}
