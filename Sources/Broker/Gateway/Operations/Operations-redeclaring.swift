import AMQP
import Primitives
import Topology

// Repeats a connection's `RecentDeclarations` when one of its requests misses them.
extension Operations {
    /// A clean-up can take several steps, each of which deletes other objects.
    static let redeclarationRounds = 3

    func updateRecentDeclarations(_ change: (inout RecentDeclarations) -> Void) {
        guard let id = access.connection?.id, !gateway.planted(.declarationForgotten) else { return }
        var recent = gateway.metadataWork.recentDeclarations.removeValue(forKey: id) ?? RecentDeclarations()
        change(&recent)
        if !recent.items.isEmpty { gateway.metadataWork.recentDeclarations[id] = recent }
    }

    /// Runs an operation, and runs it again if it has missed something that could be declared again.
    func redeclaringIfMissing<Value>(
        _ answer: @escaping Answer<Value>, rounds: Int = Operations.redeclarationRounds,
        _ operation: @escaping (@escaping Answer<Value>) -> Void
    ) {
        operation { result in
            guard case .failure(let refusal) = result, rounds > 0,
                access.connection?.canRedeclare(after: refusal) == true
            else { return answer(result) }
            redeclare(missedBy: refusal, rounds: rounds - 1) { failure in
                if let failure { return answer(.failure(failure)) }
                redeclaringIfMissing(answer, rounds: rounds - 1, operation)
            }
        }
    }

    func redeclare(
        missedBy refusal: Refusal, rounds: Int = Operations.redeclarationRounds, _ done: @escaping (Refusal?) -> Void
    ) {
        let items = access.connection?.declarations(missedBy: refusal) ?? []
        declareAgain(items[...], rounds: rounds, done)
    }

    private func declareAgain(
        _ items: ArraySlice<RecentDeclarations.Item>, rounds: Int, _ done: @escaping (Refusal?) -> Void
    ) {
        guard let item = items.first else { return done(nil) }
        let next: Answer<Void> = { result in
            if case .failure(let refusal) = result { return done(refusal) }
            declareAgain(items.dropFirst(), rounds: rounds, done)
        }
        switch item {
        case .exchange(let record):
            let request = ExchangeRequest(
                record.name, type: record.type.rawValue, durable: record.durable, autoDelete: record.autoDelete,
                isInternal: record.isInternal, arguments: FieldTable(record.arguments))
            declare(request, next)
        case .queue(let queue):
            let request = QueueRequest(
                queue.name, durable: queue.durable, autoDelete: queue.autoDelete, arguments: FieldTable(queue.arguments)
            )
            declare(request) { next($0.map { _ in }) }
        case .binding(let binding): redeclaringIfMissing(next, rounds: rounds) { bindOnce(binding, $0) }
        }
    }
}

extension GatewayConnection {
    func canRedeclare(after refusal: Refusal) -> Bool { !declarations(missedBy: refusal).isEmpty }

    fileprivate func declarations(missedBy refusal: Refusal) -> [RecentDeclarations.Item] {
        gateway.metadataWork.recentDeclarations[id]?.items(missedBy: refusal) ?? []
    }
}
