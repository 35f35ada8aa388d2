import Foundation
import Gateway
import NIOCore
import NodeRuntime
import Primitives
import Replication
import Topology

/// Something that each node knows of itself only, and that any node is asked for. In JSON: releases differ in what they
/// know.
protocol NodeRequest: Codable, Sendable {
    associatedtype Answer: Codable & Sendable

    static var name: String { get }
    /// Whether the time for an answer grows with the number of queues.
    var visitsManyQueues: Bool { get }

    /// What the node that is asked says of itself.
    func answer(_ view: NodeView) async throws -> Answer
}

/// A question as it travels.
private struct NamedRequest<Question: NodeRequest>: Codable {
    var name = Question.name
    var question: Question
}

/// What is read of a question first.
private struct RequestName: Decodable {
    var name: String

    private static let known: [any NodeRequest.Type] = [
        ConnectionsRequest.self, ChannelsRequest.self, ConsumersRequest.self, CloseConnectionRequest.self,
        NodeStatsRequest.self, QueuesRequest.self, EventsRequest.self, MembersRequest.self, TotalsRequest.self,
        TransferRequest.self,
        TracesRequest.self, HeldMessagesRequest.self, ReportRequest.self, HistoryPartRequest.self,
        ConnectionHistoryRequest.self, HeapRequest.self, StreamsRequest.self, StreamPublishersRequest.self,
        LinksRequest.self, LinkRestartRequest.self, AuthAttemptsRequest.self, StreamHoldingsRequest.self,
        FailedLinksRequest.self,
    ]

    /// The kind of question that this is; nil for one of another release.
    var type: (any NodeRequest.Type)? { RequestName.known.first { $0.name == name } }
}

extension NodeRequest {
    var visitsManyQueues: Bool { false }

    /// - Parameter text: a question of this kind.
    fileprivate static func answer(_ text: Data, _ view: NodeView) async throws -> Data {
        let asked = try JSONDecoder().decode(NamedRequest<Self>.self, from: text)
        func answer() async throws -> Data { try JSONEncoder().encode(try await asked.question.answer(view)) }
        guard asked.question.visitsManyQueues else { return try await answer() }
        return try await view.scan(in: view.lanes.peers, answer)
    }
}

extension NodeView {
    /// How long a node that is up and does not answer holds up the others.
    static let peerTimeout = Interval.milliseconds(900)
    /// The additional time for each queue of a large cluster, if a question visits many. Totals would be wrong without
    /// the answer.
    private static let microsecondsPerQueue = 200

    /// Answers what other nodes ask.
    func answerPeers() async throws {
        let view = self
        try await read { broker in
            let eventLoop = broker.replication.eventLoop
            broker.loop?.messaging.onRequest = { text, answer in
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

    /// The answers of all nodes that can be reached, this one's first.
    func askAll<Question: NodeRequest>(
        _ request: Question, within timeout: Interval = NodeView.peerTimeout
    ) async throws -> [Question.Answer] {
        let others = try await read { broker in
            broker.topology.nodes.map(\.id).filter { $0 != broker.nodeID && broker.isUp($0) }
        }
        return try await withThrowingTaskGroup(of: (Int, Question.Answer?).self) { group in
            for (index, node) in others.enumerated() {
                group.addTask { (index + 1, try await ask(node, request, within: timeout)) }
            }
            var answers: [(Int, Question.Answer)] = [(0, try await request.answer(self))]
            for try await case (let index, let answer?) in group { answers.append((index, answer)) }
            return answers.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    /// Another node's answer; nil when it does not come in time.
    func ask<Question: NodeRequest>(
        _ node: NodeID, _ request: Question, within timeout: Interval
    ) async throws -> Question.Answer? {
        let text = Bytes([UInt8](try JSONEncoder().encode(NamedRequest(question: request))))
        let queues = request.visitsManyQueues ? try await read { $0.topology.groupCount } : 0
        let laneTime = ScanLanes.peerWaitSeconds * 1_000_000
        let scanTime = queues < ScanLanes.leastQueues ? 0 : laneTime + queues * NodeView.microsecondsPerQueue
        let answer: Bytes? = try await ask(within: .seconds(2) + .microseconds(Int64(scanTime))) { broker, done in
            guard let loop = broker.loop else { return done(.success(nil)) }
            loop.ask(node, text, within: timeout + .microseconds(UInt64(scanTime))) { done(.success($0)) }
        }
        // One that runs another release may say less than is needed here.
        return answer.flatMap { try? JSONDecoder().decode(Question.Answer.self, from: Data($0.toArray())) }
    }
}
