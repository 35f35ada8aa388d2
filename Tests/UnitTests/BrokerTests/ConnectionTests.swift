import AMQP
import Gateway
import Primitives
import Testing
import Topology

@Suite struct ConnectionTests {
    @Test func opensWithPlainCredentials() {
        let cluster = TestCluster()
        let client = TestClient(cluster)
        client.sendBytes(ProtocolHeader.octets)
        guard case .connectionStart(let start)? = client.readMethods().first else {
            Issue.record("no connection.start")
            return
        }
        #expect(start.serverProperties["product"] == "Warren")
        guard case .table(let capabilities)? = start.serverProperties["capabilities"] else {
            Issue.record("no capabilities")
            return
        }
        #expect(capabilities["publisher_confirms"] == true)
        client.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0guest"))), channel: 0)
        guard case .connectionTune(let tune)? = client.readMethods().first else {
            Issue.record("no connection.tune")
            return
        }
        #expect(tune == ConnectionTune(channelMax: 2_047, frameMax: 131_072, heartbeat: 60))
        client.send(.connectionTuneOk(ConnectionTuneOk(channelMax: 100, frameMax: 8_192, heartbeat: 10)), channel: 0)
        client.send(.connectionOpen(ConnectionOpen()), channel: 0)
        #expect(client.read() == ["connection.open-ok"])
        client.send(.channelOpen(ChannelOpen()), channel: 100)
        #expect(client.read() == ["#100 channel.open-ok"])
        // `channel_max` limits the number of open channels, not the channel numbers.
        client.send(.channelOpen(ChannelOpen()), channel: 65_535)
        #expect(client.read() == ["#65535 channel.open-ok"])
        for number in 1...98 as ClosedRange<UInt16> { client.send(.channelOpen(ChannelOpen()), channel: number) }
        #expect(client.read().count == 98)
        client.send(.channelOpen(ChannelOpen()), channel: 99)
        #expect(
            client.read() == [
                "connection.close 530 NOT_ALLOWED - number of channels opened (100) has reached the negotiated "
                    + "channel_max (100)"
            ])
        client.send(.connectionCloseOk(ConnectionCloseOk()), channel: 0)
        #expect(client.isClosed)
    }

    @Test func opensWithAMQPLAIN() {
        let cluster = TestCluster()
        let client = TestClient(cluster)
        client.sendBytes(ProtocolHeader.octets)
        var writer = ByteWriter()
        writer.writeFieldTable(["LOGIN": "guest", "PASSWORD": "guest"])
        let table = writer.take()
        client.send(
            .connectionStartOk(
                ConnectionStartOk(clientProperties: [:], mechanism: "AMQPLAIN", response: table[4..<table.count])),
            channel: 0)
        #expect(client.read() == ["connection.start", "connection.tune"])
    }

    @Test func wrongProtocolHeaderIsAnsweredWithTheSupportedOne() {
        let cluster = TestCluster()
        let client = TestClient(cluster)
        client.sendBytes(Array("GET / HTTP/1.1\r\n\r\n".utf8))
        #expect(client.read() == ["protocol header"])
        #expect(client.isClosed)
    }

    @Test func refusesWrongPasswords() {
        let cluster = TestCluster()
        let withoutCapability = TestClient(cluster)
        withoutCapability.sendBytes(ProtocolHeader.octets)
        withoutCapability.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0wrong"))), channel: 0)
        #expect(withoutCapability.read() == ["connection.start"])
        #expect(withoutCapability.isClosed)

        let withCapability = TestClient(cluster)
        withCapability.sendBytes(ProtocolHeader.octets)
        let properties: FieldTable = ["capabilities": .table(["authentication_failure_close": true])]
        withCapability.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: properties, response: Bytes("\0guest\0wrong"))),
            channel: 0)
        #expect(
            withCapability.read() == [
                "connection.start",
                "connection.close 403 ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. "
                    + "For details see the broker logfile.",
            ])
    }

    @Test func guestIsRefusedOnNonLoopbackConnections() {
        let client = TestClient(TestCluster(), isLoopback: false)
        client.sendBytes(ProtocolHeader.octets)
        client.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0guest"))), channel: 0)
        #expect(client.isClosed)
    }

    @Test func refusesAnUnknownVirtualHost() {
        let client = TestClient(TestCluster())
        client.sendBytes(ProtocolHeader.octets)
        client.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0guest"))), channel: 0)
        client.send(.connectionTuneOk(ConnectionTuneOk(channelMax: 9, frameMax: 8_192)), channel: 0)
        client.send(.connectionOpen(ConnectionOpen(virtualHost: "nowhere")), channel: 0)
        #expect(client.read().last == "connection.close 530 NOT_ALLOWED - vhost nowhere not found")
    }

    @Test func parsesInputByteByByte() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        var writer = ByteWriter()
        Method.queueDeclare(QueueDeclare(queue: "q", durable: true)).encodeFrame(channel: 1, into: &writer)
        for byte in writer.take().toArray() { client.sendBytes([byte]) }
        #expect(client.read() == ["declare-ok q 0 0"])
    }

    @Test func protocolErrorsCloseWithTheMatchingReplyCode() {
        let cluster = TestCluster()
        /// The replies that a new client receives after sending `bytes`.
        func answer(to bytes: [UInt8]) -> [String] {
            let client = TestClient.open(cluster)
            client.sendBytes(bytes)
            return client.read()
        }
        func frame(_ method: Method, channel: UInt16) -> [UInt8] {
            var writer = ByteWriter()
            method.encodeFrame(channel: channel, into: &writer)
            return writer.take().toArray()
        }
        // An unknown frame type, a wrong end octet, an oversized frame.
        #expect(answer(to: [9, 0, 1, 0, 0, 0, 0, 0xCE]).first?.hasPrefix("connection.close 501") == true)
        #expect(answer(to: [1, 0, 1, 0, 0, 0, 0, 0]).first?.hasPrefix("connection.close 501") == true)
        #expect(answer(to: [1, 0, 1, 0xFF, 0xFF, 0xFF, 0xFF]).first?.hasPrefix("connection.close 501") == true)
        // A truncated method, an unknown method, a connection method on channel 1, a channel method on channel 0.
        #expect(answer(to: [1, 0, 1, 0, 0, 0, 4, 0, 60, 0, 40, 0xCE]).first?.hasPrefix("connection.close 501") == true)
        #expect(answer(to: [1, 0, 1, 0, 0, 0, 4, 0, 60, 0, 99, 0xCE]).first?.hasPrefix("connection.close 503") == true)
        #expect(
            answer(to: frame(.connectionOpen(ConnectionOpen()), channel: 1)).first?.hasPrefix("connection.close 503")
                == true)
        #expect(answer(to: frame(.basicAck(BasicAck()), channel: 0)).first?.hasPrefix("connection.close 504") == true)
        // An unopened channel, a second open.
        #expect(answer(to: frame(.basicAck(BasicAck()), channel: 7)).first?.hasPrefix("connection.close 504") == true)
        #expect(
            answer(to: frame(.channelOpen(ChannelOpen()), channel: 1)).first?.hasPrefix("connection.close 504") == true)
        // Content without a method, a method inside a content.
        #expect(answer(to: [3, 0, 1, 0, 0, 0, 1, 65, 0xCE]).first?.hasPrefix("connection.close 505") == true)
        let publish = frame(.basicPublish(BasicPublish(routingKey: "q")), channel: 1)
        #expect(answer(to: publish + publish).first?.hasPrefix("connection.close 505") == true)
    }

    @Test func randomInputLeaksNoConnections() {
        let cluster = TestCluster()
        var random = SeededRandom(seed: 11)
        for round in 0..<300 {
            let client = TestClient.open(cluster)
            var bytes = (0..<Int(random.next(below: 200))).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            if round % 2 == 0 {
                // Wrap the random bytes in a well-formed frame.
                let size = bytes.count
                bytes = [1, 0, 1, 0, 0, 0, UInt8(size)] + bytes + [0xCE]
                if size >= 4 {
                    bytes[7] = 0
                    bytes[8] = [10, 20, 40, 50, 60, 85, 90][Int(random.next(below: 7))]
                    bytes[9] = 0
                    bytes[10] = UInt8(random.next(below: 125))
                }
            }
            client.sendBytes(bytes)
            client.disconnect()
        }
        #expect(cluster[1].gateway.connectionSnapshots().isEmpty)
        #expect(TestClient.open(cluster).isReading)
    }

    @Test func handshakeTimesOut() {
        let cluster = TestCluster()
        let client = TestClient(cluster)
        client.sendBytes(ProtocolHeader.octets)
        cluster.tick(9_000)
        #expect(!client.isClosed)
        cluster.tick(2_000)
        #expect(client.isClosed)
    }

    @Test func sendsHeartbeatsAndClosesSilentConnections() {
        let cluster = TestCluster()
        let client = TestClient(cluster)
        client.sendBytes(ProtocolHeader.octets)
        client.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0guest"))), channel: 0)
        client.send(.connectionTuneOk(ConnectionTuneOk(channelMax: 9, frameMax: 8_192, heartbeat: 10)), channel: 0)
        client.send(.connectionOpen(ConnectionOpen()), channel: 0)
        _ = client.read()
        cluster.tick(5_500)
        #expect(client.read() == ["heartbeat"])
        client.sendBytes(FrameFormat.heartbeat)
        cluster.tick(19_000)
        #expect(!client.isClosed)
        cluster.tick(2_000)
        #expect(client.isClosed)
    }

    @Test func servesClientsThatComeBeforeTheFirstTick() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        cluster.tick(600)
        client.send(.queueDeclare(QueueDeclare(queue: "early")))
        #expect(client.read() == ["declare-ok early 0 0"])
    }

    @Test func brokerStallDoesNotCountAsMissedHeartbeats() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        cluster.tick(600_000, step: .seconds(600))
        #expect(!client.isClosed)
        cluster.tick(119_000)
        #expect(!client.isClosed)
        cluster.tick(2_000)
        #expect(client.isClosed)
    }

    @Test func shutdownSendsConnectionForced() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        cluster[1].gateway.shutDown()
        #expect(client.read().first?.hasPrefix("connection.close 320 CONNECTION_FORCED") == true)
        cluster.tick(6_000)
        #expect(client.isClosed)
    }

    @Test func aFailedChannelCanBeOpenedAgain() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "none", passive: true)))
        #expect(client.read() == ["channel.close 404 NOT_FOUND - no queue 'none' in vhost '/'"])
        // Frames that arrive between the broker's close and the client's close-ok are discarded.
        client.publish("lost", key: "none")
        client.send(.channelCloseOk(ChannelCloseOk()))
        client.send(.channelOpen(ChannelOpen()))
        #expect(client.read() == ["channel.open-ok"])
        client.send(.channelClose(ChannelClose(replyCode: 200, classID: 0, methodID: 0)))
        #expect(client.read() == ["channel.close-ok"])
        client.send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
        #expect(client.read() == ["connection.close-ok"])
    }

    @Test func socketStaysOpenAfterCloseOkUntilATimeout() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
        #expect(client.read() == ["connection.close-ok"])
        #expect(!client.isClosed && client.isReading)
        cluster.tick(6_000)
        #expect(client.isClosed)
    }

    @Test func repeatedCloseDoesNotExtendTheCloseTimeout() {
        let cluster = TestCluster()
        let open = TestClient.open(cluster)
        let unauthenticated = TestClient(cluster)
        unauthenticated.sendBytes(ProtocolHeader.octets)
        for client in [open, unauthenticated] {
            for _ in 0..<3 {
                #expect(!client.isClosed)
                client.send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
                #expect(client.read().last == "connection.close-ok")
                cluster.tick(2_000)
            }
            #expect(client.isClosed)
        }
    }

    @Test func closesTheConnectionsOfDeletedUsersAndHosts() {
        let cluster = TestCluster()
        cluster.change(.putVirtualHost(VirtualHostRecord(name: "v")))
        cluster.change(.setPermissions(user: "guest", vhost: "v", configure: ".*", write: ".*", read: ".*"))
        let client = TestClient(cluster)
        client.handshake(vhost: "v")
        let other = TestClient.open(cluster)
        cluster.change(.deleteVirtualHost("v"))
        #expect(client.read() == ["connection.close 320 CONNECTION_FORCED - vhost 'v' is down"])
        #expect(other.read() == [])
        cluster.change(.deleteUser("guest"))
        #expect(other.read() == ["connection.close 320 CONNECTION_FORCED - user 'guest' is deleted"])
    }
}
