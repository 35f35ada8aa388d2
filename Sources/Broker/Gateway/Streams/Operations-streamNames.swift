package import AMQP
package import Topology

// Creates, finds and deletes streams for clients that support only streams. Other queues appear not to exist, except
// that their history can be read.
extension Operations {
    /// - Parameter answer: gets false if the stream existed already, with equivalent arguments.
    package func declareStream(_ name: String, arguments: FieldTable, _ answer: @escaping Answer<Bool>) {
        do throws(Refusal) { try QueueRequest.check(name: name, vhost: vhost) } catch { return answer(.failure(error)) }
        var arguments = arguments
        arguments["x-queue-type"] = .string(QueueType.stream.rawValue)
        declare(QueueRequest(name, durable: true, arguments: arguments)) { answer($0.map(\.isNew)) }
    }

    package func deleteStream(_ name: String, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            try access.check(.configure, queue: name)
            try requireCurrentMetadata()
            let stream = try stream(named: name, .configure)
            propose(.deleteQueue(vhost: vhost, name: stream.name, expected: stream.id), answer) { answer(.success(())) }
        }
    }

    /// Answers nil for each stream that exists, is available and that the user can read or write, and else a refusal.
    package func findStreams(_ names: [String], _ answer: @escaping Answer<[Refusal?]>) {
        attempt(answer) { () throws(Refusal) in
            let refusals = names.map { name -> Refusal? in
                do throws(Refusal) {
                    let stream = try stream(
                        named: name, access.bestPermission(of: [.read, .write], .queue, name) ?? .write)
                    return gateway.streams.outages.isUnavailable(stream) ? .outage(of: stream) : nil
                } catch {
                    return error
                }
            }
            for case .forbidden(let text)? in refusals where access.isUndecided { throw .forbidden(text) }
            for case .notFound? in refusals { try requireCurrentMetadata() }
            answer(.success(refusals))
        }
    }

    /// Finds a stream for which the user has a permission and passes it to `use`, which must call `answer` or throw.
    package func withStream<Value>(
        _ name: String, _ kind: PermissionKind, _ answer: @escaping Answer<Value>,
        _ use: @escaping (QueueRecord) throws(Refusal) -> Void
    ) {
        attempt(answer) { () throws(Refusal) in try use(try stream(named: name, kind)) }
    }

    private func stream(named name: String, _ kind: PermissionKind) throws(Refusal) -> QueueRecord {
        let name = access.normalizedName(queue: name)
        try access.check(kind, queue: name)
        guard let record = topology.queue(name, vhost: vhost),
            record.type == .stream || kind == .read && hasStreamLog(record)
        else { throw .notFound("no stream '\(name)' in vhost '\(vhost)'") }
        return record
    }
}
