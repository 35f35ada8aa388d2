import Primitives
import Replication
import Testing

@Suite struct GroupDescriptorTests {
    private let descriptor = GroupDescriptor(
        members: [
            .init(node: NodeID(3), directoryID: DirectoryID(high: 5, low: 6)),
            .init(node: NodeID(1), directoryID: DirectoryID(high: 0x0102, low: 4)),
        ], preferredLeader: NodeID(3))

    @Test func membersAreSorted() {
        #expect(descriptor.members.map(\.node) == [NodeID(1), NodeID(3)])
    }

    /// The record is stored on disk, so these bytes must never change.
    @Test func theFormatIsFrozen() {
        let hex = descriptor.encoded().toArray().map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        let golden =
            "01" + "0300" + "02" + "0100" + "0201000000000000" + "0400000000000000" + "0300" + "0500000000000000"
            + "0600000000000000"
        #expect(hex == golden)
    }

    @Test func roundTrip() throws {
        for (count, learners) in [(1, 0), (7, 0), (2, 1), (8, 1), (16, 9)] {
            let members = (1...count).map {
                GroupDescriptor.Member(
                    node: NodeID(UInt16($0)), directoryID: DirectoryID(high: .max, low: UInt64($0)),
                    role: $0 <= learners ? .learner : .voter)
            }
            let descriptor = GroupDescriptor(members: members, preferredLeader: NodeID(UInt16(count)))
            #expect(try GroupDescriptor(decoding: descriptor.encoded()) == descriptor)
        }
    }

    @Test func theFormatWithLearnersIsFrozen() {
        var descriptor = descriptor
        descriptor.members[1].role = .learner
        let hex = descriptor.encoded().toArray().map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        let golden =
            "02" + "0300" + "02" + "0100" + "0201000000000000" + "0400000000000000" + "01" + "0300"
            + "0500000000000000" + "0600000000000000" + "02"
        #expect(hex == golden)
    }

    /// Decoding must reject any member list that `RaftCore` cannot work with.
    @Test func invalidMemberListsAreRejected() {
        let member = GroupDescriptor.Member(node: NodeID(1), directoryID: DirectoryID(high: 1, low: 1))
        let learner = GroupDescriptor.Member(node: NodeID(1), directoryID: DirectoryID(high: 1, low: 1), role: .learner)
        let eight = (1...8).map { GroupDescriptor.Member(node: NodeID($0), directoryID: DirectoryID(high: 1, low: 1)) }
        for members in [[member, member], [learner], eight] {
            let bytes = GroupDescriptor(members: members, preferredLeader: NodeID(1)).encoded()
            #expect(throws: DecodingFailure.self) { try GroupDescriptor(decoding: bytes) }
        }
    }

    @Test func truncationIsRefused() {
        let bytes = descriptor.encoded()
        for count in 0..<bytes.count {
            #expect(throws: DecodingFailure.truncated) { try GroupDescriptor(decoding: bytes[0..<count]) }
        }
    }

    @Test func otherVersionsAndCountsAreRefused() {
        for (index, values) in [(0, [0, 2, 255]), (3, [0, 8, 255])] {
            for value in values {
                var bytes = descriptor.encoded().toArray()
                bytes[index] = UInt8(value)
                #expect(throws: DecodingFailure.self) { try GroupDescriptor(decoding: Bytes(bytes)) }
            }
        }
    }

    @Test func kindIsEncodedOnlyForNonQueueGroups() throws {
        var descriptor = GroupDescriptor(members: ToyNodes.members, preferredLeader: NodeID(1))
        let implied = descriptor.encoded().toArray()
        #expect(implied.first == 1)
        #expect(try GroupDescriptor(decoding: descriptor.encoded()).kind == .queue)

        descriptor.kind = GroupKind(7)
        #expect(descriptor.encoded().toArray() == [5, 7] + implied)
        #expect(try GroupDescriptor(decoding: descriptor.encoded()) == descriptor)
        // The kinds that are implied have no second encoding, and the prefix cannot be repeated.
        for prefix: [UInt8] in [[5, 0], [5, 1], [5, 7, 5, 7]] {
            let bytes = (prefix + implied).withUnsafeBytes { Bytes(copying: $0) }
            #expect(throws: DecodingFailure.self) { try GroupDescriptor(decoding: bytes) }
        }
    }

    @Test func theLargestConfigurationSurvivesARestart() throws {
        let members = (1...GroupDescriptor.nodeLimit).map { NodeID(UInt16($0)) }.map {
            GroupDescriptor.Member(
                node: $0, directoryID: ToyNodes.directoryID($0), role: $0.rawValue <= 5 ? .voter : .learner)
        }
        let descriptor = GroupDescriptor(members: members, preferredLeader: NodeID(1), revision: 1)
        var metadata = ReplicaMetadata(UnverifiedLogRange(transferredThrough: .zero))
        metadata.configurations = [.init(index: LogIndex(5), term: Term(1), descriptor: descriptor)]
        #expect(try ReplicaMetadata(decoding: metadata.encoded()).configurations == metadata.configurations)
    }
}
