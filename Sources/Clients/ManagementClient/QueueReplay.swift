package import ManagementFormat

/// The client side of a replay. It resolves the range once, and then has the nodes publish it in steps.
package struct QueueReplay: Sendable {
    /// How often a step is attempted while the cluster is unavailable. Repeating a step stores nothing twice.
    private static let attempts = 10

    private let client: ManagementClient
    private let path: [String]
    package let destination: String
    package let id: Int64
    /// The time of the oldest message that the source has; nil if it has none.
    package let firstTime: Int64?
    package let startOffset: Int64
    package let endOffset: Int64
    package private(set) var nextOffset: Int64
    /// The numbers of messages that were published, that could not be converted, and that retention removed first.
    package private(set) var published: Int64 = 0
    package private(set) var skipped: Int64 = 0
    package private(set) var removed: Int64

    /// Resolves a range and checks the permissions. Nothing is published.
    ///
    /// - Parameters:
    ///   - queue: the path of the source.
    ///   - request: the members of the API's request that give the range and the destination.
    package init(_ client: ManagementClient, queue: [String], _ request: [String: JSON]) async throws(ManagementFailure)
    {
        self.client = client
        path = queue + ["replay"]
        let plan = try await client.post(path, .object(request.merging(["dry_run": true]) { $1 }))
        guard let id = plan["id"]?.integer, let destination = plan["destination"]?.string,
            let start = plan["next_offset"]?.integer, let end = plan["end_offset"]?.integer
        else { throw .malformed("the answer does not describe a replay") }
        self.id = id
        self.destination = destination
        startOffset = start
        endOffset = end
        nextOffset = start
        firstTime = plan["first_timestamp"]?.integer
        removed = try plan.required("removed")
    }

    package var left: Int64 { endOffset - nextOffset }

    /// Publishes messages for about two seconds.
    ///
    /// - Returns: why the destination does not accept messages at the moment; nil if it does.
    package mutating func step() async throws(ManagementFailure) -> String? {
        let answer = try await post([
            "id": .integer(id), "destination": .string(destination), "next_offset": .integer(nextOffset),
            "end_offset": .integer(endOffset),
        ])
        let next = try answer.required("next_offset")
        guard answer["end_offset"]?.integer == endOffset else {
            throw .refused(status: 409, reason: "the source was deleted and declared again during the replay")
        }
        nextOffset = next
        published += try answer.required("messages")
        skipped += try answer.required("skipped")
        removed += try answer.required("removed")
        return answer["blocked"]?.string
    }

    package var json: JSON {
        [
            "id": .integer(id), "destination": .string(destination), "start_offset": .integer(startOffset),
            "next_offset": .integer(nextOffset), "end_offset": .integer(endOffset), "left": .integer(left),
            "messages": .integer(published), "skipped": .integer(skipped), "removed": .integer(removed),
            "first_timestamp": firstTime.map { .integer($0) } ?? .null,
        ]
    }

    private func post(_ request: JSON) async throws(ManagementFailure) -> JSON {
        for _ in 1..<QueueReplay.attempts {
            do {
                return try await client.post(path, request)
            } catch {
                switch error {
                case .refused(503, _): await client.preferNextNode()
                case .unreachable: break
                default: throw error
                }
                guard (try? await Task.sleep(for: .milliseconds(500))) != nil else { throw error }
            }
        }
        return try await client.post(path, request)
    }
}
