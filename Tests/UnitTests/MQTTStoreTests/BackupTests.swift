import MQTT
import MQTTStore
import Primitives
import Testing

@Suite struct BackupTests {
    /// Describes what a backup must preserve.
    private func contents(_ store: TestStore) -> [String] {
        let sessions = Workload.clients.map { client -> String in
            guard let session = store.session(client), session.expiry > 0 else { return "" }
            let items = store.items(client).filter { $0.state == .waiting }.map {
                "\(store.payload($0.message)) \($0.qos.rawValue) \($0.retain) \($0.subscriptionID)"
            }
            let filters = session.sortedSubscriptions.map {
                "\(String(decoding: $0.filter)) \($0.options.byte) \($0.identifier)"
            }
            return "\(String(decoding: session.user)) \(session.expiry) \(filters) \(items)"
        }
        return sessions + [store.retained()]
    }

    @Test(arguments: 0..<10 as Range<UInt64>)
    func interruptedOrRepeatedRestoreYieldsSameContents(seed: UInt64) throws {
        let workload = Workload(seed: seed)
        for _ in 0..<150 { workload.step() }
        let records = try workload.store.export().flatMap(\.self)
        let once = TestStore()
        once.restore(records)
        #expect(contents(once) == contents(workload.store))
        for count in Array(stride(from: 0, to: records.count, by: 3)) + [records.count] {
            let repeated = TestStore()
            repeated.restore(records.prefix(count))
            repeated.machine = try MQTTStoreMachine(snapshot: repeated.machine.snapshot)
            repeated.restore(records)
            #expect(contents(repeated) == contents(once))
            #expect(repeated.summary.queued == once.summary.queued)
            #expect(repeated.summary.messageBytes == once.summary.messageBytes)
        }
    }

    @Test func multiPageBackupExcludesMessagesQueuedAfterItsStart() throws {
        let (source, target) = (TestStore(), TestStore())
        source.connect("a", 1, to: subscription("t"), subscription("$share/g/t"))
        source.disconnect(1)
        let large = String(repeating: "x", count: 200_000)
        for _ in 0..<3 { source.publish(message("t", large)) }
        // More deliveries than one record holds.
        let small = [MQTTStoreCommand](
            repeating: .publish(connection: 0, packetID: 0, message("t", "s")), count: 16_400)
        source.apply([source.batch(small, from: source.sender(1))])
        source.publish(message("r", "old", retain: true))
        let pages = try source.export {
            source.publish(message("t", "late"))
            source.publish(message("r", "new", retain: true))
        }
        for page in pages { target.restore(page) }
        #expect(pages.count > 3)
        #expect(target.session("a")?.queue.unfinished == 16_403)
        #expect(target.summary.shared.map(\.waiting) == [16_403])
        #expect(target.retained() == "new")
    }

    @Test func restoreDoesNotOverwriteExistingState() throws {
        let (source, target) = (TestStore(), TestStore())
        for (store, payload) in [(source, "backup"), (target, "current")] {
            store.connect("a", 1, to: subscription("t"))
            store.publish(message("t", payload, retain: true))
        }
        let before = target.summary
        target.restore(try source.export().joined())
        #expect([target.queued("a"), target.retained()] == ["current", "current"])
        #expect(target.summary == before)
    }

    @Test func invalidPagesAndCursorsAreRefused() {
        let page = written { RestoreCommand.retained(storedAt: .zero, message("a\n", "x")).encode(into: &$0) }
        for invalid in [page, page[0..<4], Bytes([99])] {
            #expect(throws: DecodingFailure.self) { try RestoreCommand.all(in: invalid) }
        }
        for token in ["", "1-2-3-4", "9-0-0-0-0", "1-x-0-0-0"] { #expect(ExportCursor(token: token) == nil) }
    }
}
