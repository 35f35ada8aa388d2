import Foundation
import LogStore
import PeerLink
import Primitives
import Replication
import Testing

/// The `known-stores` file, which records the peers' last durable frames for the node's next start.
@Suite struct KnownStoresTests {
    @Test func fileRoundTripsAndMalformedLinesAreIgnored() throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "known-stores-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = try FileDisk(path: path)
        #expect(PeerLogPositions.read(from: disk).isEmpty)
        var stores: [DirectoryID: ProcessLogPosition] = [:]
        for number in UInt32(0)...3 {
            if number > 0 {
                stores[DirectoryID(high: .max, low: UInt64(number))] = ProcessLogPosition(
                    incarnation: Incarnation(number), frame: 70)
            }
            try PeerLogPositions.write(stores, to: disk)
            #expect(PeerLogPositions.read(from: disk) == stores)
        }
        try Data("1 2 3 4\n\nx 1 1 1\n1 2 99999999999 4\n5 6 7".utf8).write(to: URL(filePath: path + "/known-stores"))
        #expect(
            PeerLogPositions.read(from: disk)
                == [DirectoryID(high: 1, low: 2): ProcessLogPosition(incarnation: Incarnation(3), frame: 4)])
    }
}
