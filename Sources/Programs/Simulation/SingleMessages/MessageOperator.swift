import AMQP
import Editing
import Gateway
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// Browses queues at their leaders, and edits or moves the listed messages through any node. In the final phase it only
/// repeats interrupted moves, unless the run abandons them.
struct MessageOperator: SimulationComponent {
    unowned let simulation: Simulation

    static let tenant = "t1"
    /// No queue has two sources, because a message may be in both.
    private static let destinations = ["q1": "q3", "q2": "q4"]

    /// Whether abandoned moves leave reservations without a number, such as a log of release 0.3.0 can hold.
    private var reservesWithoutNumbers: Bool { plant == .lapsedReservationLost || [1, 3].contains(options.seed % 8) }

    /// The leader finishes an abandoned move that has a number. The reservation of any other lapses after a minute.
    private var abandonsMoves: Bool { plant == .lapsedReservationLost || options.seed % 4 >= 2 }

    func start() {
        scheduler.after(.milliseconds(10 + random.next(below: 100))) {
            let name = random.pick("q1", "q1", "q2", "q2", "q3", "q4")
            if let queue = simulation.topology.queue(name) { nextStep(queue) }
            start()
        }
    }

    private func nextStep(_ queue: QueueRecord) {
        guard let model = queueChecker.models[queue.group] else { return }
        let reserved = model.live.filter { $0.value.reservation != nil }.sorted { $0.key < $1.key }
        if !abandonsMoves, let oldest = reserved.first, random.oneIn(3) {
            var selection = MessageSelection(state: model.status(of: oldest.value))
            selection.ids = reserved.map { MessageID(rawValue: $0.key) }
            return browse(queue, selection) { [selection] in move($0, from: queue, in: selection.state) }
        }
        guard hasFaults else { return }
        guard !random.oneIn(10) else { return cancel(in: queue) }
        let selection = drawSelection(model)
        browse(queue, selection) { changeAtRandom(on: $0, of: queue, in: selection.state) }
    }

    // MARK: Browsing

    private func drawSelection(_ model: QueueModel) -> MessageSelection {
        let ids = model.live.keys.sorted().map { MessageID(rawValue: $0) }
        // Rare statuses are chosen as often as frequent ones.
        let presentStatuses = MessageStatus.allCases.filter { status in
            model.live.values.contains { model.status(of: $0) == status }
        }
        var selection = MessageSelection(state: random.element(of: presentStatuses) ?? .ready)
        if random.oneIn(4), let id = random.element(of: ids) { selection.after = id }
        if random.oneIn(4) { selection.ids = ids.filter { _ in random.oneIn(2) } }
        if random.oneIn(4) { selection.filter = "tenant = '\(Self.tenant)'" }
        return selection
    }

    /// Asks any node that believes it leads the queue. `use` is not called if the scan fails.
    private func browse(
        _ queue: QueueRecord, _ selection: MessageSelection, _ use: @escaping ([BrowsedMessage]) -> Void
    ) {
        let group = queue.group
        let leaders = processes.filter { $0.serves(group) }
        guard let process = random.element(of: leaders),
            let since = queueChecker.models[group]?.work.jobs.statuses.count
        else { return }
        guard let scan = try? MessageScan(selection, goal: .bodies, limit: random.pick(1, 3, 100)) else {
            return fail("listings", "\(selection) was refused")
        }
        advance(scan, of: group, at: process) { [unowned process] page in
            queueChecker.checkPage(page, of: group, selection, since: since)
            queueChecker.checkUnchanged(group, at: process)
            use(page.messages)
        }
    }

    private func advance(
        _ scan: MessageScan, of group: GroupID, at process: SimulatedProcess, _ done: @escaping (BrowsedPage) -> Void
    ) {
        process.loop(after: .microseconds(100)) { [unowned process] in
            guard let request = scan.request else {
                if let page = scan.page { done(page) }
                return
            }
            process.broker.readScanChunk(request, of: group) { [unowned process] answer in
                var next = scan
                if (try? next.receive(answer)) != nil { advance(next, of: group, at: process, done) }
            }
        }
    }

    // MARK: Changes

    /// Makes a request at any node that knows the queues, and waits for it for a random time.
    private func request(about queues: QueueRecord..., use: @escaping (SimulatedProcess, @escaping () -> Bool) -> Void)
    {
        guard let process = simulation.process(anyNode) else { return }
        let deadline = now + .milliseconds(random.pick(5, 500, 2_000))
        process.loop(after: .zero) { [unowned process] in
            let topology = process.broker.oldestTopology
            guard process.isAnnounced, queues.allSatisfy({ topology.queue(group: $0.group) != nil }) else { return }
            simulation.countOperation()
            use(process) { now < deadline }
        }
    }

    private func cancel(in queue: QueueRecord) {
        let text = "k\(random.next(below: JobProfile.keyCount))"
        request(about: queue) { process, isAwaited in
            guard let key = JobKey(text: text, of: queue, in: process.broker.oldestTopology) else { return }
            MessageEditor(process.broker.loop, queue: queue.group).cancel(key, while: isAwaited) { _ in }
        }
    }

    private func changeAtRandom(on found: [BrowsedMessage], of queue: QueueRecord, in listedStatus: MessageStatus) {
        // The model does not follow the recall of dead letters. `BlockedLetterScenarios` edits those.
        let forwardsDeadLetters = plan.profile(of: queue.name).arguments["x-dead-letter-exchange"] != nil
        guard hasFaults, listedStatus != .parked || !forwardsDeadLetters else { return }
        // The queue must skip unacknowledged messages, unless they are requeued before the edit.
        let status = listedStatus == .unacknowledged ? .ready : listedStatus
        let messages = Array(found.prefix(5))
        switch random.next(below: 8) {
        case 0: edit(.delete, messages, of: queue, in: status)
        case 1, 2: edit(.makeReady, messages, of: queue, in: status)
        case 3..<7: beginMove(messages.filter { !abandonsMoves || !$0.isReserved }, from: queue, in: status)
        default: break
        }
    }

    private func edit(
        _ action: MessageEdit.Action, _ messages: [BrowsedMessage], of queue: QueueRecord, in status: MessageStatus
    ) {
        request(about: queue) { process, isAwaited in
            MessageEditor(process.broker.loop, queue: queue.group)
                .edit(action, in: status, ids: messages.map(\.id), while: isAwaited) { _ in }
        }
    }

    // MARK: Moves

    /// Returns nil in runs in which a destination may lose confirmed messages.
    private func destination(of queue: QueueRecord) -> QueueRecord? {
        guard !plan.disks.losesEntries, let name = Self.destinations[queue.name] else { return nil }
        return simulation.topology.queue(name)
    }

    private func order(from queue: QueueRecord, to target: QueueRecord) -> MoveOrder {
        MoveOrder(destination: target.id, address: .init(from: queue, to: target, in: simulation.topology))
    }

    private func beginMove(_ messages: [BrowsedMessage], from queue: QueueRecord, in status: MessageStatus) {
        guard let target = destination(of: queue), queueChecker.models[target.group]?.live.count ?? 0 < 60 else {
            return
        }
        guard !random.oneIn(6) else {
            // Only the first step of the move is sent, as if its node died afterwards.
            let action: MessageEdit.Action =
                reservesWithoutNumbers ? .reserve(destination: target.id) : .beginMove(order(from: queue, to: target))
            return request(about: queue) { process, isAwaited in
                MessageEditor(process.broker.loop, queue: queue.group)
                    .send(messages.map { MessageEdit(action, in: status, ids: [$0.id]) }, while: isAwaited) { _ in }
            }
        }
        // A client may repeat its request while the first one still runs.
        for _ in 0...simulation.random.next(below: 2) { move(messages, from: queue, in: status) }
    }

    private func move(_ messages: [BrowsedMessage], from queue: QueueRecord, in status: MessageStatus) {
        guard !messages.isEmpty, let target = destination(of: queue) else { return }
        request(about: queue, target) { process, isAwaited in
            let order = order(from: queue, to: target)
            let moving = messages.compactMap {
                MovingMessage($0.envelope, id: $0.id, delay: $0.delay, to: target.name, order.address)
            }
            if moving.count < messages.count { fail("listings", "a message of \(queue.name) cannot be moved") }
            MessageMover(process.broker.loop, from: queue, in: status, order).move(moving, while: isAwaited) { _ in }
            if plan.newLeaderFaultOdds > 0 && random.oneIn(16) { interrupt(process.node) }
        }
    }

    /// Injects a fault within about the time that a move takes.
    private func interrupt(_ node: NodeID) {
        let commit = plan.sync + (plan.latency + plan.jitter) * 3
        scheduler.after(Interval(nanoseconds: random.next(below: 4 * commit.nanoseconds))) {
            if faults.isActive { faults.injectAnyFault(node) }
        }
    }
}
