import AMQP
import Gateway
import Primitives
import QuorumQueue
import STOMP
import Testing

/// STOMP timing cases that tests with real processes cannot control. `Tests/Conformance` covers the protocol itself.
@Suite struct STOMPTests {
    private let cluster = TestCluster(nodes: 3)

    private func declare(_ names: String..., arguments: FieldTable = [:]) {
        let client = TestClient.open(cluster)
        for name in names { client.send(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments))) }
    }

    private func send(_ bodies: String..., to queue: String, by client: STOMPTestClient) {
        for body in bodies { client.send("SEND", "destination:/amq/queue/\(queue)", "receipt:\(body)", body: body) }
    }

    @Test func receiptsWaitForTheirQueuesAndStayInOrder() throws {
        declare("slow", "fast")
        let (client, group) = (STOMPTestClient.open(cluster), try #require(cluster.group("slow")))
        cluster.deposeLeader(group)
        send("a", to: "slow", by: client)
        send("b", to: "fast", by: client)
        client.send("DISCONNECT", "receipt:bye")
        #expect(client.read().isEmpty)
        cluster.elect(NodeID(3), group)
        #expect(client.read() == ["RECEIPT a", "RECEIPT b", "RECEIPT bye"])
        #expect(client.isClosed && cluster.queue("slow")?.machine.messagesReady == 1)
    }

    @Test(arguments: [1, 2, 5, 64, 10_000])
    func parsesInputSplitIntoChunksOfAnySize(_ size: Int) {
        let client = STOMPTestClient(cluster)
        let frames = [
            STOMPTestClient.frame("STOMP", ["accept-version:1.1,1.2"]),
            STOMPTestClient.frame("SEND", ["destination:/queue/new", "content-length:3"], body: "a\0b"),
            STOMPTestClient.frame("SUBSCRIBE", ["id:1", "destination:/queue/new"]),
        ]
        let bytes = Array(frames.joined(separator: "\r\n\n").utf8)
        for start in stride(from: 0, to: bytes.count, by: size) {
            client.sendBytes(Array(bytes[start...].prefix(size)))
        }
        #expect(client.read() == ["CONNECTED", "MESSAGE a\0b"])
    }

    @Test func framesThatWereReadAreExecutedAfterTheSocketCloses() {
        let client = STOMPTestClient.open(cluster)
        let frames = ["a", "b"].map { STOMPTestClient.frame("SEND", ["destination:/queue/\($0)"], body: $0) }
        client.sendBytes(Array(frames.joined().utf8), runsCluster: false)
        client.disconnect()
        #expect(["a", "b"].map { cluster.queue($0)?.machine.messagesReady } == [1, 1])
        #expect(cluster[1].gateway.connectionSnapshots().isEmpty)
    }

    @Test func messagesAreNotAutoAckedAfterTheSocketCloses() {
        let client = STOMPTestClient.open(cluster)
        client.send("SEND", "destination:/queue/q")
        let frames = ["SUBSCRIBE", "UNSUBSCRIBE"].map { STOMPTestClient.frame($0, ["destination:/queue/q"]) }
        client.sendBytes(Array(frames.joined().utf8), runsCluster: false)
        client.disconnect()
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }

    @Test func aDeletedQueueIsDeclaredAgain() {
        let client = STOMPTestClient.open(cluster)
        client.send("SEND", "destination:/queue/q")
        TestClient.open(cluster).send(.queueDelete(QueueDelete(queue: "q")))
        #expect(cluster.queue("q") == nil)
        client.send("SEND", "destination:/queue/q", "receipt:r")
        #expect(client.read() == ["RECEIPT r"] && cluster.queue("q")?.machine.messagesReady == 1)
    }

    @Test func receiptsQueuedAfterAnUnconfirmedMessageAreBounded() throws {
        declare("slow")
        let (client, group) = (STOMPTestClient.open(cluster), try #require(cluster.group("slow")))
        cluster.deposeLeader(group)
        send("a", to: "slow", by: client)
        let receipt = "receipt:" + String(repeating: "r", count: 50_000)
        for _ in 0..<70 { client.send("SEND", "destination:/topic/nobody", receipt) }
        #expect(!client.isReading)
        cluster.elect(NodeID(2), group)
        #expect(client.frames().map(\.command) == Array(repeating: .receipt, count: 71) && client.isReading)
    }

    @Test func cumulativeAckDoesNotAffectOtherSubscriptions() throws {
        declare("p", "q")
        let client = STOMPTestClient.open(cluster, node: 2)
        for queue in ["p", "q"] {
            client.send("SUBSCRIBE", "id:\(queue)", "destination:/amq/queue/\(queue)", "ack:client")
        }
        for queue in ["p", "q", "p", "p"] { client.send("SEND", "destination:/amq/queue/\(queue)") }
        let ids = client.frames().compactMap { $0.headers["ack"] }
        try #require(ids.count == 4)
        client.send("ACK", "id:\(ids[2])", "receipt:r")
        #expect(client.read() == ["RECEIPT r"])
        #expect(["p", "q"].map { cluster.queue($0)?.machine.messagesUnacknowledged } == [1, 1])
    }

    @Test func anOperationWithoutALeaderEndsInAnError() {
        let client = STOMPTestClient.open(cluster)
        cluster.deposeLeader(.topology)
        client.send("SUBSCRIBE", "id:1", "destination:/queue/new", "receipt:r")
        for _ in 0..<125 where !client.isClosed { cluster.tick(500) }
        #expect(client.frames().map { [$0.summary, $0.headers["receipt-id"]] } == [["ERROR internal_error", "r"]])
    }

    @Test func inputQueuedAfterAPendingOperationIsBounded() throws {
        declare("q")
        let (client, group) = (STOMPTestClient.open(cluster), try #require(cluster.group("q")))
        cluster.deposeLeader(group)
        client.send("SUBSCRIBE", "id:1", "destination:/amq/queue/q", "ack:client", "prefetch-count:1")
        let body = String(repeating: "x", count: 100_000)
        for _ in 0..<11 { client.send("SEND", "destination:/amq/queue/q", body: body) }
        #expect(!client.isReading)
        cluster.elect(NodeID(2), group)
        cluster.run()
        #expect(client.isReading && cluster.queue("q")?.machine.messagesReady == 10)
    }

    @Test func silenceClosesOnlyConnectionsThatNegotiatedHeartbeats() {
        let (withHeartbeats, idle) = (STOMPTestClient.open(cluster, "heart-beat:1000,0"), STOMPTestClient.open(cluster))
        for _ in 0..<10 {
            withHeartbeats.sendBytes([10])
            cluster.tick(500)
        }
        #expect(!withHeartbeats.isClosed)
        for _ in 0..<6 { cluster.tick(500) }
        #expect(withHeartbeats.read() == ["ERROR Missed heart-beats"] && withHeartbeats.isClosed && !idle.isClosed)
    }
}
