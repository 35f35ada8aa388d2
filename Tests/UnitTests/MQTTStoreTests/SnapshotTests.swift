import MQTT
import MQTTStore
import Primitives
import Testing

@Suite struct SnapshotTests {
    @Test(arguments: 0..<16 as Range<UInt64>)
    func aMachineFromAnySnapshotBehavesLikeTheOriginal(seed: UInt64) throws {
        let workload = Workload(seed: seed, upgradeAt: seed < 4 ? .max : 40, hasVersion3: seed >= 10)
        let store = workload.store
        var snapshot = store.machine.snapshot
        for _ in 0..<250 {
            var (copy, effects) = (try MQTTStoreMachine(snapshot: snapshot), [MQTTStoreEffect]())
            // The totals and indexes are not in a snapshot, so this compares the running counts with a recount.
            try #require(MQTTStoreSummary(copy, listsShared: true) == store.summary)
            try #require(copy.approximateSnapshotSize == store.machine.approximateSnapshotSize)
            try #require(copy.queues.shared.mapValues(\.members) == store.machine.queues.shared.mapValues(\.members))
            try #require(copy.freeBytes == store.machine.freeBytes)
            var reader = MQTTStoreReader(copy, time: store.time, content: store.content)
            let sessions = reader.answer(.sessions(SessionSelection()))
            try #require(sessions == store.answer(.sessions(SessionSelection())))
            workload.step()
            copy.apply(store.log[store.log.count - 1], into: &effects)
            snapshot = store.machine.snapshot
            try #require(effects == store.effects)
            try #require(copy.snapshot == snapshot)
        }
        #expect(store.machine.faults == 0)
        #expect(store.machine.queues.messages.messages(after: 0).allSatisfy { store.content($0)?.isValid == true })
    }

    @Test(arguments: 100..<112 as Range<UInt64>)
    func nothingRemainsWhenAllSessionsAndRetainedMessagesAreGone(seed: UInt64) {
        let workload = Workload(seed: seed)
        let store = workload.store
        for _ in 0..<300 { workload.step() }
        for client in Workload.clients { store.send(.discard(clientID: Bytes(client), stamp: nil)) }
        store.send(.clearRetained(filter: Bytes("#")))
        store.send(.restore(.finish))
        for number in 1..<(store.machine.queues.sessions[StoredSession.wills]?.queue.next ?? 1) {
            store.send(.acknowledge(connection: MQTTStoreCommand.noConnection, number: number))
        }
        store.finishJobs()
        var empty = TestStore().summary
        empty.losses = store.summary.losses
        #expect(store.summary == empty)
        #expect(store.machine.approximateSnapshotSize == MQTTStoreMachine().approximateSnapshotSize)
        #expect(store.machine.queues.messages.liveIndices.isEmpty && store.machine.queues.index.interests.isEmpty)
        store.wait(seconds: 1_000)
        store.finishJobs()
        #expect(store.machine.nextTimeout == nil)
    }

    @Test(arguments: [20, Int.max]) func aTruncatedExtendedOrNewerSnapshotIsRefused(upgradeAt: Int) {
        let workload = Workload(seed: 1, upgradeAt: upgradeAt)
        for _ in 0..<40 { workload.step() }
        let bytes = workload.store.machine.snapshot.toArray()
        let newer: [UInt8] = [4] + bytes.dropFirst()
        for damaged in bytes.indices.map({ Array(bytes[..<$0]) }) + [bytes + [0], newer] {
            #expect(throws: DecodingFailure.self) { try MQTTStoreMachine(snapshot: Bytes(damaged)) }
        }
    }
}
