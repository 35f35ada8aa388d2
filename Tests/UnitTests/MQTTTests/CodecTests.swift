import MQTT
import Primitives
import Testing

@Suite struct CodecTests {
    private func size(_ bytes: [UInt8]) throws -> Int? { try bytes.withUnsafeBytes { try Packet.size(in: $0) } }

    /// The boundaries in table 1-1 of MQTT 5.0. The size is known from the header alone, so that a server can refuse a
    /// large packet before it buffers it.
    @Test(arguments: [
        ("00", 0), ("7f", 127), ("8001", 128), ("ff7f", 16_383), ("808001", 16_384), ("ffff7f", 2_097_151),
        ("80808001", 2_097_152), ("ffffff7f", 268_435_455),
    ])
    func theFixedHeaderGivesTheSize(digits: String, length: Int) throws {
        let header = wire("30 " + digits)
        #expect(try size(header) == header.count + length)
        for end in header.indices { #expect(try size(Array(header[..<end])) == nil) }
    }

    @Test(arguments: ["30 8000", "30 ff8000", "30 ffffffff", "30 8080808001"])
    func anOverlongLengthIsMalformed(header: String) {
        #expect(#expect(throws: MQTTError.self) { try size(wire(header)) }?.code == .malformedPacket)
    }

    /// The variable header is figure 3-6 of MQTT 5.0.
    @Test func theConnectPacketOfTheSpecificationIsRead() throws {
        let bytes = framed(
            "10 0004 'MQTT 05 ce 000a 05 110000000a 0001 'c 05 1800000003 0001 'w 0003 'bye 0001 'u 0002 00ff")
        var expected = Connect(.v5, clientID: "c")
        (expected.keepAlive, expected.sessionExpiry, expected.user, expected.password) = (10, 10, "u", [0, 255])
        expected.will = Will(try message("w", .atLeastOnce, payload: wire("'bye")), delay: 3)
        #expect(try parse(bytes) { try Connect($0) } == expected)
        #expect(written { $0.writeConnect(expected) } == bytes)
    }

    @Test(arguments: [("0006 'MQIsdp 03", MQTTVersion.v31), ("0004 'MQTT 04", .v311)])
    func aPersistentSessionOfAnEarlierVersionNeverExpires(name: String, version: MQTTVersion) throws {
        let persistent = try parse(framed("10 \(name) 00 003c 0001 'c")) { try Connect($0) }
        let clean = try parse(framed("10 \(name) 02 003c 0001 'c")) { try Connect($0) }
        #expect(persistent.version == version && !persistent.cleanStart && clean.cleanStart)
        #expect([persistent.sessionExpiry, clean.sessionExpiry] == [Connect.neverExpires, 0])
    }

    /// The variable header is figure 3-9 of MQTT 5.0.
    @Test func thePublishPacketOfTheSpecificationIsRead() throws {
        let (read, id, isDuplicate) = try parse(framed("3b 0003 'a/b 000a 00 'hi")) { packet in
            let publish = try Publish(packet, .v5)
            return (publish.message, publish.packetID, publish.isDuplicate)
        }
        #expect(try read == message("a/b", .atLeastOnce, retain: true, payload: wire("'hi")))
        #expect(id == 10 && isDuplicate)
    }

    /// The payload is figure 3-21 of MQTT 5.0.
    @Test func theSubscribePacketOfTheSpecificationIsRead() throws {
        let read = try parse(framed("82 000a 03 0b8001 0003 'a/b 01 0003 'c/d 02")) { try Subscribe($0, .v5) }
        let expected = [("a/b", QoS.atLeastOnce), ("c/d", .exactlyOnce)].map {
            MQTTSubscription(Bytes($0), SubscriptionOptions(qos: $1), identifier: 128)
        }
        #expect(read.packetID == 10 && read.subscriptions == expected)
    }

    @Test func subscriptionOptionsMapToTheirBits() throws {
        let options = try #require(SubscriptionOptions(byte: 0x16))
        #expect(options.qos == .exactlyOnce && options.noLocal && !options.retainAsPublished)
        #expect(options.wantsRetained(isNew: true) && !options.wantsRetained(isNew: false))
        let valid = (0...UInt8.max).filter { SubscriptionOptions(byte: $0) != nil }
        #expect(valid.count == 36)
        #expect(valid.map { SubscriptionOptions(byte: $0)?.byte } == valid)
    }

    @Test func repliesAreEncodedForTheirProtocolVersion() {
        func check(_ v5: String, _ v311: String, _ write: (inout ByteWriter, MQTTVersion) -> Void) {
            #expect(written { write(&$0, .v5) } == wire(v5))
            #expect(written { write(&$0, .v311) } == wire(v311))
        }
        let codes = [ReasonCode(2), .notAuthorized]
        check("20 03 01 00 00", "20 02 01 00") { $0.writeConnack(.success, isSessionPresent: true, $1) }
        check("20 03 00 86 00", "20 02 00 04") { $0.writeConnack(.badCredentials, $1) }
        check("20 03 00 81 00", "") { $0.writeConnack(.malformedPacket, $1) }
        check("20 06 00 00 03 210014", "20 02 00 00") {
            $0.writeConnack(.success, $1) { $0.write(.receiveMaximum, 20) }
        }
        check("40 03 0102 97", "40 02 0102") { $0.writeAcknowledgement(.puback, 258, .quotaExceeded, $1) }
        check("62 02 0001", "62 02 0001") { $0.writeAcknowledgement(.pubrel, 1, .success, $1) }
        check("90 05 0001 00 02 87", "90 04 0001 02 80") { $0.writeSuback(.suback, 1, codes, $1) }
        check("b0 04 0001 00 11", "b0 02 0001") { $0.writeSuback(.unsuback, 1, [.noSubscriptionExisted], $1) }
        check("e0 01 8e", "e0 00") { $0.writeDisconnect(.sessionTakenOver, $1) }
        #expect(written { $0.writeConnack(.success, isSessionPresent: true, .v31) } == wire("20 02 00 00"))
        let refusals: [ReasonCode] = [
            .unsupportedVersion, .invalidClientID, .serverUnavailable, .badCredentials, .notAuthorized,
        ]
        #expect(refusals.compactMap(\.legacyConnectCode) == wire("01 02 03 04 05"))
    }

    @Test func deliveryHasTheReceiversPropertiesAndForwardsThePublishers() throws {
        let sent = try message("t", .exactlyOnce, properties: "0200000009 0101", payload: [7])
        var header = PublishHeader(qos: .atLeastOnce)
        (header.packetID, header.expiry, header.topicAlias, header.omitsTopic) = (5, 4, 2, true)
        for id: UInt32 in [0, 1, 128] { header.add(subscriptionID: id) }
        let bytes = written { $0.writePublish(sent, header, .v5) }
        #expect(bytes == framed("32 0000 0005 0f 0200000004 230002 0b01 0b8001 0101 07"))
        #expect(header.packetSize(for: sent, .v5) == bytes.count)
        #expect(try parse(bytes) { try Publish($0, .v5, isFromServer: true).packetID } == 5)
        header.omitsTopic = false
        #expect(written { $0.writePublish(sent, header, .v311) } == framed("32 0001 't 0005 07"))
    }

    @Test func theStoredFormOfAMessageIsFixed() throws {
        let storedMessage = try message("t", .atLeastOnce, retain: true, properties: "0101 0200000009", payload: [7])
        #expect(storedMessage.bytes.toArray() == wire("0d 09000000 0100 't 02000000 0101 07"))
        #expect(try MQTTMessage(decoding: storedMessage.bytes) == storedMessage)
        #expect(storedMessage.isValid && storedMessage.expiry == 9 && !storedMessage.withoutRetain.retain)
        for end in 0..<storedMessage.bytes.count - 1 {
            #expect(throws: DecodingFailure.self) { try MQTTMessage(decoding: storedMessage.bytes[0..<end]) }
        }
        for invalid in ["00 0100 '# 00000000", "00 0100 00 00000000", "00 0100 't 03000000 230001"] {
            #expect(try !MQTTMessage(decoding: Bytes(wire(invalid))).isValid)
        }
    }

    @Test(arguments: MQTTVersion.allCases, 0..<20 as Range<UInt64>)
    func packetsRoundTripInChunksOfAnySize(version: MQTTVersion, seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let packets = try (0..<12).map { _ in try randomPacket(version, &random) }
        let stream = packets.flatMap(\.self)
        var (buffer, offset, parsed) = ([UInt8](), 0, [[UInt8]]())
        while offset < stream.count {
            let end = min(stream.count, offset + 1 + Int(random.next(below: 1 + seed * seed)))
            buffer += stream[offset..<end]
            offset = end
            while let length = try size(buffer), length <= buffer.count {
                parsed.append(try parse(Array(buffer[..<length])) { try rewrite($0, version) })
                buffer.removeFirst(length)
            }
        }
        #expect(parsed == packets && buffer.isEmpty)
    }

    private func randomPacket(_ version: MQTTVersion, _ random: inout SeededRandom) throws -> [UInt8] {
        let (qos, id) = (QoS.allCases[Int(random.next(below: 3))], UInt16(1 + random.next(below: 65_535)))
        let properties = ["0200000009", "0101", "03 0001 'x", "09 0002 00ff", "26 0001 'a 0000", "26 0001 'a 0001 'b"]
            .filter { _ in version == .v5 && random.oneIn(2) }
        let content = try message(
            "é/\(id)", qos, retain: random.oneIn(2), properties: properties.joined(separator: " "),
            payload: [UInt8](repeating: 0x80, count: Int(random.next(below: 200))))
        var writer = ByteWriter()
        switch random.next(below: 5) {
        case 0:
            var connect = Connect(version, clientID: "c\(id)")
            if random.oneIn(2) { connect.will = Will(content, delay: version == .v5 ? 7 : 0) }
            if random.oneIn(2) { (connect.user, connect.password, connect.keepAlive) = ("u", [0], id) }
            if version == .v5 {
                (connect.sessionExpiry, connect.receiveMaximum, connect.topicAliasMaximum) = (9, id, id)
                (connect.maximumPacketSize, connect.authenticationMethod) = (1_000, "m")
            }
            writer.writeConnect(connect)
            #expect(try parse(written { $0.writeConnect(connect) }) { try Connect($0) } == connect)
        case 1, 2:
            var header = PublishHeader(qos: qos)
            (header.packetID, header.retain, header.expiry) = (id, content.retain, content.expiry)
            writer.writePublish(content, header, version)
            let size = writer.count
            #expect(header.packetSize(for: content, version) == size)
        case 3:
            let subscriptions = ["a/+/#", "$share/g/\(id)"].map {
                MQTTSubscription(Bytes($0), SubscriptionOptions(qos: qos), identifier: UInt32(id))
            }
            writer.writeSubscribe(random.oneIn(2) ? .subscribe : .unsubscribe, id, subscriptions, version)
        default: writer.writeAcknowledgement(.pubrec, id, random.oneIn(2) ? .success : .quotaExceeded, version)
        }
        return writer.take().toArray()
    }
}
