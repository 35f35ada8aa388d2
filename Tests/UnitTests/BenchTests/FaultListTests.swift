import Bench
import FaultProbes
import Testing

@Suite struct FaultListTests {
    private func parseStormFaults(_ text: String) throws -> [FaultKind] {
        try FaultList(text).stormKinds(among: FaultKind.ofStorms)
    }

    @Test func trialsAndStormsAcceptEveryFaultSpelling() throws {
        let text = "Kill-Node, partition,stall,cut_power,kill"
        #expect(try FaultList(text).trialFaults() == [.kill, .cutNode, .stallDisk, .power])
        #expect(try parseStormFaults(text) == [.kill, .cutNode, .cutPair, .cutOneWay, .stallDisk, .power, .kill])
        #expect(try FaultList("cut-node,stall-disk").trialFaults() == [.cutNode, .stallDisk])
        for kind in FaultKind.ofStorms { #expect(try parseStormFaults(kind.rawValue) == [kind]) }
        for fault in FaultKind.ofTrials { #expect(try FaultList(fault.trialName).trialFaults() == [fault]) }
    }

    @Test(arguments: ["", "nap", "kill,ring", "kill,all"]) func trialRefusesUnknownAndStormOnlyFaults(text: String) {
        #expect(throws: BenchError.self) { try FaultList(text).trialFaults() }
    }
}
