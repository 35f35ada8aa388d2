import ManagementClient
import ManagementFormat
import Testing

@Suite struct ParkedMessagesTests {
    private let plainQueue = QueueSummary(json: ["name": "a", "state": "running", "messages_dlx": .integer(0)])
    private let queueWithParkedMessages = QueueSummary(
        json: ["name": "b", "state": "running", "messages_delayed": .integer(2), "messages_dlx": .integer(3)])

    @Test func parkedColumnDoesNotChangeOtherRows() {
        let before = QueueListing.table([plainQueue]).split(separator: "\n")
        let after = QueueListing.table([plainQueue, queueWithParkedMessages]).split(separator: "\n")
        #expect(before[0].hasSuffix("state") && after[0].hasSuffix("parked"))
        #expect(after[1] == before[1] && after[2].hasSuffix("running  3"))
    }

    @Test func contentsListOnlyNonEmptyStates() {
        #expect(QueueListing.contents(of: plainQueue) == nil)
        #expect(QueueListing.contents(of: queueWithParkedMessages) == "2 delayed, 3 parked")
    }

    @Test func theNoteSaysWhenItsListIsIncomplete() throws {
        let queue = ListedQueue(name: "b", vhost: "v", messages: 3)
        let note = ParkedMessages.note(try #require(AffectedQueues([queue], of: 2, messages: 4)))
        #expect(note.hasPrefix("4 messages are parked: 3 in 'b' of virtual host 'v', and more in other queues."))
    }
}
