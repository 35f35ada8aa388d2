import AMQPClient
import Bench
import FaultProbes
import Testing

@Suite struct OptionTests {
    @Test func validatesFailoverOptions() throws {
        var options = FailoverOptions(
            addresses: [ClientSettings(host: "a"), ClientSettings(host: "b")], leaderCommand: ["l"],
            restartCommand: ["r"])
        try options.validate()
        // A fault that no signal can inject needs a fault command.
        for fault in FaultKind.ofTrials where fault != .zone {
            options.fault = fault
            options.faultCommand = []
            if fault == .cutNode || fault == .stallDisk || fault == .power {
                #expect(throws: BenchError.self) { try options.validate() }
                options.faultCommand = ["make"]
            }
            try options.validate()
        }
        var optionsWithZones = options
        optionsWithZones.fault = .zone
        optionsWithZones.addresses.append(ClientSettings(host: "c"))
        optionsWithZones.zones = ["a", "b", "a"]
        #expect(throws: BenchError.self) { try optionsWithZones.validate() }
        optionsWithZones.zones = ["a", "b", "c"]
        try optionsWithZones.validate()
        options.silenceTimeout = 0
        #expect(throws: BenchError.self) { try options.validate() }
        options.silenceTimeout = 1
        options.fault = .kill
        options.addresses.removeLast()
        #expect(throws: BenchError.self) { try options.validate() }
        options.clients = .leader
        try options.validate()
        options.trials = 0
        #expect(throws: BenchError.self) { try options.validate() }
    }

    @Test func validatesLoadOptions() throws {
        let options = LoadOptions(addresses: [ClientSettings(host: "a")])
        try options.validate()
        let invalidChanges: [(inout LoadOptions) -> Void] = [
            { $0.addresses = [] }, { $0.queues = 0 }, { $0.publishers = 0 }, { $0.consumers = -1 },
            { $0.bodySize = 15 },
            { $0.confirmWindow = -1 }, { $0.rate = -.infinity }, { $0.rate = .nan }, { $0.seconds = 0 },
            { $0.warmup = -1 }, { $0.acknowledgeEvery = 0 }, { $0.acknowledgeEvery = 1_001 },
            { ($0.publishers, $0.backlog) = (2, 3) },
        ]
        for change in invalidChanges {
            var broken = options
            change(&broken)
            #expect(throws: BenchError.self) { try LoadBench(options: broken) }
        }
    }

    @Test func childCommandReportsStatusAndOutput() async throws {
        let fine = try await ChildCommand.run(["sh", "-c", "echo 2 4711; echo why >&2; exit 3"])
        #expect(fine.status == 3 && fine.output == "2 4711\nwhy\n" && fine.lastLine == "why")
        // A background process that keeps the pipe open does not delay the result.
        let parent = try await ChildCommand.run(["sh", "-c", "sleep 5 & echo started $1", "sh", "q"])
        #expect(parent.status == 0 && parent.output == "started q\n")
        #expect(try await ChildCommand.run(["sh", "-c", "kill -9 $$"]).status == 137)
        #expect(try await ChildCommand.run(["sh", "-c", "exec sleep 60"], seconds: 0.05).status == 137)
        await #expect(throws: BenchError.self) { _ = try await ChildCommand.run(["/nowhere/to be found"]) }
        let descriptors = try await ChildCommand.run(["sh", "-c", "ls /proc/self/fd | wc -l"])
        #expect(descriptors.output.split(separator: "\n").first == "4")
    }
}
