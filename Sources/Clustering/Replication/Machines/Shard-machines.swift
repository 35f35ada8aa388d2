package import Primitives
import Topology

// Connects replicas to the state machines of their kind.
extension Shard {
    package func service(for kind: GroupKind) -> (any MachineService)? {
        for registered in services where registered.kind == kind { return registered.service }
        return nil
    }

    func stateType(of kind: GroupKind) -> (any GroupState.Type)? {
        kind == .metadata ? Topology.self : service(for: kind).map { type(of: $0).stateType }
    }

    /// Gives a replica its first state, or that of a snapshot.
    func restoreMachine(_ state: any GroupState, at index: LogIndex, into replica: Replica) {
        invariant(state.appliedIndex == index, "a state is restored at the index at which it was saved")
        replica.groupTime.adjust(to: state.time, at: now)
        if replica.machine == nil {
            replica.machine =
                replica.group == .topology
                ? HostedMetadata(replica, in: self)
                : service(for: replica.initialDescriptor.kind)?.makeMachine(for: ReplicaHandle(replica, in: self))
        }
        replica.machine?.restore(state, at: index)
    }

    /// Creates this node's replica of a group that the metadata does not manage, unless it exists. Every member has to
    /// do so with the same initial configuration.
    package func create(_ group: GroupID, _ initialDescriptor: GroupDescriptor, now: Instant) throws(UnknownGroupKind) {
        advance(to: now)
        guard service(for: initialDescriptor.kind) != nil else {
            throw UnknownGroupKind(group: group, kind: initialDescriptor.kind)
        }
        lifecycle.create(group, initialDescriptor)
    }

    /// Proposes commands to a group from outside its machine. They are dropped if this node does not lead the group.
    package func propose(_ proposal: Proposal, to group: GroupID) {
        if let replica = replicas[group] { submit(proposal, to: replica) }
    }

    /// Passes a request from a client's node (`GatewayPayload.toMachine`) to the service that runs this kind of group.
    package func receive(
        fromGateway content: Bytes, on sender: NodeID, for kind: GroupKind, group: GroupID, now: Instant
    ) throws(DecodingFailure) {
        advance(to: now)
        if hosts(group) { return try service(for: kind)?.receive(.gateway, content, group: group, from: sender) ?? () }
        workers.run(for: group, commands: (content.count, node)) { worker in
            do throws(DecodingFailure) {
                try worker.receive(fromGateway: content, on: sender, for: kind, group: group, now: worker.now)
            } catch {
                worker.output.events.append(.malformedMessage(from: sender, "\(error)"))
            }
        }
    }

    /// The minimum time between two timeouts of a state machine, so that nearby deadlines share one entry.
    private static let minimumTimeout = Interval.milliseconds(5)

    /// Sets the timer of a serving leader to the next timeout of its state machine.
    func scheduleMachineTimeout(_ replica: Replica) {
        guard replica.isServing, let machine = replica.machine else { return }
        var deadline = Instant.distantFuture
        if let due = machine.nextTimeout {
            let currentMilliseconds = clock.time(of: replica, now: now).milliseconds
            let remainingTime = Interval(
                nanoseconds: min(due.milliseconds - min(currentMilliseconds, due.milliseconds), 1 << 40) * 1_000_000)
            deadline = now + max(remainingTime, Shard.minimumTimeout)
        }
        deadline = min(deadline, machine.runPeriodicWork(now: now))
        guard deadline < replica.workFlags.timeoutAt else { return }
        replica.workFlags.timeoutAt = deadline
        pendingWork.timeouts.insert(replica.group, at: deadline)
    }

    func runTimeouts() {
        while let group = pendingWork.timeouts.pop(due: now) {
            guard let replica = replicas[group], replica.workFlags.timeoutAt <= now else { continue }
            replica.workFlags.timeoutAt = .distantFuture
            guard replica.isServing else { continue }
            replica.machine?.timerFired()
            if let due = replica.machine?.nextTimeout, due <= clock.time(of: replica, now: now) {
                // Propose a no-op that advances the state machine's time. Applying it sets the timer again.
                submit(replica.stateType.tick, to: replica)
            } else {
                scheduleMachineTimeout(replica)
            }
        }
    }
}
