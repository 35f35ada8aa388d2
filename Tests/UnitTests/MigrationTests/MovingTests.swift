import ManagementFormat
import Migration
import Testing

@Suite struct SchedulingTests {
    @Test func onlyQueuesThatCanBeDrainedSafelyGetAShovel() throws {
        let queues = [
            queue("a"), queue("b", ["auto_delete": true]), queue("c", ["exclusive": true]),
            queue("d", ["type": "stream"]), queue("amq.gen-1"), queue("has-one"), queue("new"),
        ]
        let state = try state(queues, target: queues.dropLast(), shovels: shovel("has-one") + shovel("deleted"))
        #expect(state.starts.map(\.name) == ["a"])
        #expect(state.stops.map(\.name) == ["deleted"])
        #expect(state.missing.map(\.id.name) == ["new"])
    }

    @Test func shovelsOutsideTheSelectionAreLeftAlone() throws {
        let state = try state([queue("a"), queue("b")], shovels: shovel("c"), options(queues: "^a"))
        #expect(state.starts.map(\.name) == ["a"] && state.stops.isEmpty)
    }

    @Test func queueThatWouldDropMessagesWaitsForAConsumer() throws {
        func starts(_ arguments: JSON, old: Int64, new: Int64, waits: Bool = true) throws -> Bool {
            var options = try options()
            options.waitsForConsumers = waits
            let queues = [old, new].map { queue("q", ["arguments": arguments, "consumers": .integer($0)]) }
            return try !state([queues[0]], target: [queues[1]], options).starts.isEmpty
        }
        let ttl: JSON = ["x-message-ttl": .integer(1_000)]
        #expect(try !starts(ttl, old: 1, new: 0))
        #expect(try starts(ttl, old: 1, new: 1))
        #expect(try starts(ttl, old: 0, new: 0))
        #expect(try starts(ttl, old: 1, new: 0, waits: false))
        #expect(try !starts(["x-expires": .integer(1_000)], old: 0, new: 0))
        #expect(try starts(["x-max-length": .integer(5), "x-overflow": "reject-publish"], old: 1, new: 0))
    }

    @Test func atTheShovelLimitOnlyIdleShovelsAreReplaced() throws {
        var options = try options()
        options.maxShovels = 2
        let queues = [queue("a"), queue("b"), queue("c", messages: 5), queue("d", messages: 5)]
        #expect(try state(queues, options).starts.map(\.name) == ["c", "d"])
        let full = try state(queues, shovels: shovel("a") + shovel("b"), idle: ["b"], options)
        #expect(full.stops.map(\.name) == ["b"] && full.starts.map(\.name) == ["c"])
        #expect(full.rows.last?.hold == .slot)
    }

    @Test func longNamesStayShortAndDistinct() {
        let names = ["a", "b"].map { MigrationShovel.name(for: String(repeating: "é", count: 127) + $0) }
        #expect(names[0] != names[1] && names.allSatisfy { $0.utf8.count <= 255 })
    }

    @Test func onlyANewAddressOrPrefetchCountRestartsAShovel() throws {
        let existingShovel = try #require(shovel("q").first)
        var other = rabbitMQAddress
        other.password = "changed"
        func isOutdated(_ sources: [SourceAddress], prefetch: Int = 1_000) -> Bool {
            existingShovel.isOutdated(
                by: MigrationShovel.value(for: existingShovel.queue, sources: sources, prefetch: prefetch))
        }
        #expect(!isOutdated([rabbitMQAddress]) && isOutdated([other]) && isOutdated([rabbitMQAddress], prefetch: 1))
        #expect(MigrationShovel.queue(of: shovelParameter("q").setting("name", to: "mine")) == nil)
    }
}

@Suite struct DrainWatchTests {
    /// The phases for observations that are five seconds apart, with a quiet period of ten.
    private func phases(_ states: [MigrationState]) -> [DrainWatch.Phase] {
        var watch = DrainWatch(quietPeriod: .seconds(10))
        return states.enumerated().map { watch.observe($0.element, at: .seconds(5 * $0.offset)) }
    }

    @Test func queuesMustStayEmptyForTheQuietPeriod() throws {
        let states = try [0, 3, 0, 0, 0].map { try state([queue("q", messages: $0)]) }
        #expect(phases(states) == [.settling, .moving, .settling, .settling, .drained])
    }

    @Test func aPublisherIsNoticedAlthoughTheQueuesLookEmpty() throws {
        let byStatistics = try [0, 7, 7, 7].map { try state([queue("q")], published: $0) }
        #expect(phases(byStatistics) == [.settling, .publishing, .publishing, .drained])
        let byShovel = try [0, 7, 7, 7].map { try state([queue("q")], shovels: shovel("q", forwarded: $0)) }
        #expect(phases(byShovel) == [.settling, .settling, .settling, .drained])
    }

    @Test func unknownCountsAndUnconfirmedMessagesPreventDraining() throws {
        for state in [
            try state([queue("q", messages: nil)]), try state([queue("q", ["state": "down"])]),
            try state([queue("q", ["messages_dlx": .integer(1)])]),
            try state([queue("q")], shovels: shovel("q", pending: 1)),
        ] {
            #expect(phases([state, state, state]) == [.moving, .moving, .moving])
        }
    }

    @Test func anOutageStartsTheQuietPeriodAgain() throws {
        var watch = DrainWatch(quietPeriod: .seconds(10))
        let empty = try state([queue("q")])
        _ = watch.observe(empty, at: .zero)
        watch.interrupt()
        let phase = watch.observe(empty, at: .seconds(60))
        #expect(phase == .settling)
    }

    @Test func movedMessagesAreCountedAcrossAFailover() throws {
        var watch = DrainWatch(quietPeriod: .seconds(10))
        for (word, count) in [("running", 100), ("running", 150), ("starting", 0), ("running", 20)] as [(String, Int64)]
        {
            _ = watch.observe(try state([queue("q")], shovels: shovel("q", state: word, forwarded: count)), at: .zero)
        }
        #expect(watch.moved == 70)
    }

    @Test func streamOnlyMigrationReportsNoQueueCounts() throws {
        let streams = [QueueName(vhost: "/", name: "log"): StreamProgress(.complete(end: 120))]
        let progress = MigrationProgress(try state([]), streams: streams, phase: .drained, moved: 0, needsShovels: true)
        #expect(progress.headline == "RabbitMQ is drained: 1 of 1 stream copied.")
    }

    @Test func aBrokenShovelIsReportedAndDelaysTheEnd() throws {
        let state = try state([queue("q")], shovels: shovel("q", state: "failed"))
        let progress = MigrationProgress(state, phase: .drained, moved: 0, needsShovels: true)
        #expect(!progress.isDrained && progress.details == ["  queue 'q' in vhost '/': its shovel has failed"])
        #expect(MigrationProgress(state, phase: .drained, moved: 0, needsShovels: false).isDrained)
    }
}
