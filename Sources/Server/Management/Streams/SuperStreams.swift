import Foundation
import Gateway
import Hummingbird
import ManagementFormat

/// `PUT /api/stream/super-streams/VHOST/NAME`: declares a super stream, as RabbitMQ's stream management plugin does.
struct SuperStreams {
    let view: NodeView

    /// Bounds the partition names that this route allocates for a request. The gateway enforces the actual limit.
    private static let maxPartitions: UInt64 = 100_000

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.put("stream/super-streams/:vhost/:name") { request, context in
            let name = try context.name("name")
            let body = try await request.json(context)
            let keys = try SuperStreams.bindingKeys(body)
            guard let arguments = (body["arguments"] ?? .null).fieldTable else {
                throw HTTPError(.badRequest, message: "arguments must be an object")
            }
            let isNew = try await view.runOperation(in: try context.part("vhost"), for: context.principal) {
                operations, _, answer in
                operations.declareSuperStream(
                    name, partitions: keys.map { "\(name)-\($0)" }, bindingKeys: keys, arguments: arguments, answer)
            }
            return Response.changed(isNew: isNew)
        }
    }

    private static func bindingKeys(_ body: JSON) throws -> [String] {
        switch (try body.wholeNumber("partitions"), body["binding-keys"]) {
        case (let count?, nil):
            guard (1...maxPartitions).contains(count) else {
                throw HTTPError(.badRequest, message: "the number of partitions is out of range")
            }
            return (0..<count).map { "\($0)" }
        case (nil, .string(let text)?):
            let keys = text.split(separator: ",", maxSplits: Int(maxPartitions), omittingEmptySubsequences: false)
                .map { $0.trimmingCharacters(in: .whitespaces) }
            guard !keys.contains("") else { throw HTTPError(.badRequest, message: "a binding key must not be empty") }
            return keys
        default:
            throw HTTPError(.badRequest, message: "give either 'partitions', or 'binding-keys' as a string")
        }
    }
}
