import AMQP
import Gateway
import Primitives
import Testing
import Topology

/// Logins through an asynchronous backend whose users are not in the metadata.
@Suite struct AuthenticatorTests {
    /// Accepts the passwords `reader`, `none` and `expired`, which name what the user may do.
    private struct SlowBackend: Authenticator {
        let name = "slow"

        func authorize(
            _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
            _ answer: @escaping GatewayContext.LoginAnswer
        ) {
            answer(.failure(.unknownUser))
        }

        func authenticate(
            _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
        ) {
            guard case .password(let user, let bytes) = request.credentials else {
                return answer(.failure(.unknownUser))
            }
            let token = String(decoding: bytes, as: UTF8.self)
            let permissions = Permissions(
                user: user, vhost: "/", configure: "", write: "", read: token == "none" ? "" : "^q$")
            let principal = Principal(
                name: user, tags: [], grants: .issued([permissions], topics: []),
                expiry: WallTime(milliseconds: token == "expired" ? 1 : 1 << 50))
            gateway.node.schedule(after: .milliseconds(300)) {
                answer(["reader", "none", "expired"].contains(token) ? .success(principal) : .failure(.wrongPassword))
            }
        }
    }

    private let cluster: TestCluster

    init() {
        var configuration = BrokerConfiguration()
        configuration.logins.backends.append(SlowBackend())
        cluster = TestCluster(configuration: configuration)
        TestClient.open(cluster).send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
    }

    private func stompClient(_ user: String, _ token: String) -> STOMPTestClient {
        let client = STOMPTestClient(cluster)
        client.send("CONNECT", "login:\(user)", "passcode:\(token)")
        return client
    }

    private func amqpClient(_ token: String) -> TestClient {
        let client = TestClient(cluster)
        client.sendBytes(ProtocolHeader.octets)
        client.send(
            .connectionStartOk(
                ConnectionStartOk(
                    clientProperties: ["capabilities": .table(["consumer_cancel_notify": true])],
                    response: Bytes("\0ann\0\(token)"))), channel: 0)
        #expect(client.read() == ["connection.start"])
        cluster.tick(300)
        client.send(.connectionTuneOk(ConnectionTuneOk(channelMax: 9, frameMax: 131_072)), channel: 0)
        client.send(.connectionOpen(ConnectionOpen()), channel: 0)
        client.send(.channelOpen(ChannelOpen()))
        #expect(client.read() == ["connection.tune", "connection.open-ok", "channel.open-ok"])
        return client
    }

    @Test func pendingLoginBlocksOnlyItsOwnConnection() {
        let (ann, guest, wrong) = (stompClient("ann", "reader"), stompClient("guest", "guest"), stompClient("bob", "x"))
        ann.send("SUBSCRIBE", "id:1", "destination:/amq/queue/q", "receipt:r")
        #expect([ann, guest, wrong].map { $0.read() } == [[], ["CONNECTED"], []])
        cluster.tick(300)
        #expect([ann, wrong].map { $0.read() } == [["CONNECTED", "RECEIPT r"], ["ERROR Bad CONNECT"]])
    }

    @Test func backendUserDoesNotInheritPermissionsOfAStoredUserWithTheSameName() {
        let client = stompClient("guest", "reader")
        cluster.tick(300)
        client.send("SEND", "destination:/amq/queue/q")
        #expect(client.read() == ["CONNECTED", "ERROR access_refused"])
    }

    @Test func disconnectDuringLoginLeavesNoConnection() {
        stompClient("ann", "reader").disconnect()
        cluster.tick(300)
        #expect(cluster[1].gateway.connectionSnapshots().map(\.client.user) == ["guest"])
    }

    @Test func expiredCredentialsCloseTheConnection() {
        let client = amqpClient("expired")
        cluster.tick(500)
        #expect(
            client.read() == ["connection.close 320 CONNECTION_FORCED - the credentials of user 'ann' have expired"])
    }

    @Test func updateSecretReplacesThePermissions() {
        let client = amqpClient("reader")
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c")))
        client.send(.connectionUpdateSecret(ConnectionUpdateSecret(newSecret: Bytes("none"), reason: "")), channel: 0)
        cluster.tick(300)
        #expect(client.read() == ["consume-ok c", "cancel c", "connection.update-secret-ok"])
        client.send(.connectionUpdateSecret(ConnectionUpdateSecret(newSecret: Bytes("wrong"), reason: "")), channel: 0)
        cluster.tick(300)
        #expect(client.read() == ["connection.close 530 NOT_ALLOWED - the new secret was refused for user 'ann'"])
    }
}
