import Foundation
import Gateway
import GatewayHost
import NIOCore
import NodeRuntime
import Primitives
import Replication
import Topology

/// A request to a node for state that only it knows. The encoding is JSON, so that releases can add fields.
protocol NodeRequest: Codable, Sendable {
    associatedtype Answer: Codable & Sendable

    static var name: String { get }
    /// Whether the time for an answer grows with the number of queues.
    var visitsManyQueues: Bool { get }

    func answer(_ view: NodeView) async throws -> Answer
}

/// The wire format of a request. Other releases depend on its field names.
private struct NamedRequest<Request: NodeRequest>: Codable {
    var name = Request.name
    var question: Request
}

/// A request's name, which is decoded first to select the request's type.
private struct RequestName: Decodable {
    var name: String

    private static let allTypes: [any NodeRequest.Type] = [
        ParkedMessagesRequest.self, QueueRanksRequest.self, SettingsRequest.self,
        ConnectionsRequest.self, ChannelsRequest.self, ConsumersRequest.self, CloseConnectionRequest.self,
        NodeStatsRequest.self, QueuesRequest.self, EventsRequest.self, MembersRequest.self, TotalsRequest.self,
        TransferRequest.self, MessageGroupsRequest.self, BrowseRequest.self, ConsumerTagsRequest.self,
        TracesRequest.self, HeldMessagesRequest.self, ReportRequest.self, HistoryPartRequest.self,
        ConnectionHistoryRequest.self, HeapRequest.self, StreamsRequest.self, StreamPublishersRequest.self,
        LinksRequest.self, LinkRestartRequest.self, AuthAttemptsRequest.self, StreamHoldingsRequest.self,
        FailedLinksRequest.self, MissedReportsRequest.self, RaftStateRequest.self, ClockRequest.self,
        CopyingRequest.self,
    ]

    /// The request type with this name; nil if this release does not know it.
    var type: (any NodeRequest.Type)? { RequestName.allTypes.first { $0.name == name } }
}

extension NodeRequest {
    var visitsManyQueues: Bool { false }

    fileprivate static func answer(_ text: Data, _ view: NodeView) async throws -> Data {
        let decoded = try JSONDecoder().decode(NamedRequest<Self>.self, from: text)
        func answer() async throws -> Data { try JSONEncoder().encode(try await decoded.question.answer(view)) }
        guard decoded.question.visitsManyQueues else { return try await answer() }
        return try await view.scan(in: view.lanes.peers, answer)
    }
}

extension NodeView {
    /// How long to wait for the answer of a reachable node.
    static let peerTimeout = Interval.milliseconds(900)
    /// Extra timeout per replica of a node that scans a large cluster. A missing answer would falsify totals.
    private static let microsecondsPerQueue = 200

    func answerPeers() async throws {
        let view = self
        try await read { broker in
            let eventLoop = broker.replication.eventLoop
            broker.loop?.messaging.requests.handler = { text, answer in
                let answer = NIOLoopBound(answer, eventLoop: eventLoop)
                Task {
                    let text = Data(text.toArray())
                    guard let requestType = try JSONDecoder().decode(RequestName.self, from: text).type else { return }
                    let bytes = Bytes([UInt8](try await requestType.answer(text, view)))
                    eventLoop.execute { answer.value(bytes) }
                }
            }
        }
    }

    /// The answers of all reachable nodes that have not just started. This node's answer comes first.
    func askAllNodes<Request: NodeRequest>(
        _ request: Request, within timeout: Interval = NodeView.peerTimeout
    ) async throws -> [Request.Answer] {
        try await askThisNode(and: try await reachablePeers(), request, within: timeout).map(\.answer)
    }

    func reachablePeers() async throws -> [NodeID] {
        try await read { broker in
            broker.topology.nodes.map(\.id).filter {
                $0 != broker.nodeID && broker.isUp($0) && !broker.mainShard.states.hasJustStarted($0)
            }
        }
    }

    /// This node's answer, whose `peer` is nil, followed by those of the peers that answer in time.
    func askThisNode<Request: NodeRequest>(
        and peers: [NodeID], _ request: Request, within timeout: Interval = NodeView.peerTimeout
    ) async throws -> [(peer: NodeID?, answer: Request.Answer)] {
        try await withThrowingTaskGroup(of: (Int, Request.Answer?).self) { group in
            for (index, node) in peers.enumerated() {
                group.addTask { (index + 1, try await ask(node, request, within: timeout)) }
            }
            var answers: [(Int, Request.Answer)] = [(0, try await request.answer(self))]
            for try await case (let index, let answer?) in group { answers.append((index, answer)) }
            return answers.sorted { $0.0 < $1.0 }.map { index, answer -> (peer: NodeID?, answer: Request.Answer) in
                (index == 0 ? nil : peers[index - 1], answer)
            }
        }
    }

    /// How long a node may take to visit its queues, in microseconds.
    private static func scanTime(of node: NodeID, in topology: Topology) -> Int {
        guard topology.groupCount >= ScanLanes.minQueueCount else { return 0 }
        return ScanLanes.peerWaitSeconds * 1_000_000 + topology.replicaCount(on: node) * microsecondsPerQueue
    }

    /// Returns another node's answer, or nil on timeout.
    func ask<Request: NodeRequest>(
        _ node: NodeID, _ request: Request, within timeout: Interval
    ) async throws -> Request.Answer? {
        let text = Bytes([UInt8](try JSONEncoder().encode(NamedRequest(question: request))))
        let scanTime = request.visitsManyQueues ? try await read { NodeView.scanTime(of: node, in: $0.topology) } : 0
        let limit = timeout + .microseconds(UInt64(scanTime))
        let answer: Bytes? = try await ask(within: .seconds(1) + .nanoseconds(Int64(limit.nanoseconds))) {
            broker, done in
            guard let loop = broker.loop else { return done(.success(nil)) }
            loop.messaging.requests.ask(node, text, within: limit) { done(.success($0)) }
        }
        // An answer from another release may lack required fields, and then counts as no answer.
        return answer.flatMap { try? JSONDecoder().decode(Request.Answer.self, from: Data($0.toArray())) }
    }
}
