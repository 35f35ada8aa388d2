import Bench
import FaultProbes
import Testing

@Suite struct FaultListTests {
    private func parseStormFaults(_ text: String) throws -> [StormFaultKind] {
        try FaultList(text).stormKinds(among: StormFaultKind.allCases)
    }

    @Test func trialsAndStormsAcceptEveryFaultSpelling() throws {
        let text = "Kill-Node, partition,stall,cut_power,kill"
        #expect(try FaultList(text).trialFaults() == [.kill, .partition, .stall, .power])
        #expect(try parseStormFaults(text) == [.kill, .cutNode, .cutPair, .cutOneWay, .stallDisk, .power, .kill])
        #expect(try FaultList("cut-node,stall-disk").trialFaults() == [.partition, .stall])
        for kind in StormFaultKind.allCases { #expect(try parseStormFaults(kind.rawValue) == [kind]) }
        for fault in FailoverFault.allCases { #expect(try FaultList(fault.rawValue).trialFaults() == [fault]) }
    }

    @Test(arguments: ["", "nap", "kill,ring", "kill,all"]) func trialRefusesUnknownAndStormOnlyFaults(text: String) {
        #expect(throws: BenchError.self) { try FaultList(text).trialFaults() }
    }
}
