import Gateway
import Hummingbird
import ManagementFormat
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// Builds the response to one `GET messages`. It may read several pages, because pages carry untruncated bodies.
struct MessageListing {
    static let parameters = ["truncate", "encoding", "order", "raw"]
    private static let defaultCount = 100
    private static let countLimit = 1_000
    /// The size limits of a response, in bytes. A listing in delivery order has no cursor, so its limit is larger.
    private static let sizeLimit = 4 << 20
    private static let peekSizeLimit = 16 << 20

    private let browser: MessageBrowser
    private let queue: QueueRecord
    private var selection: MessageSelection
    private let options: MessageRequest
    private let isRaw: Bool
    private let order: String
    private let count: Int
    private var messages: [ListedMessage] = []
    private var consumerByIndex: [Int: ConsumerID] = [:]
    private var size = 0

    /// - Throws: 400 for an invalid parameter.
    init(of queue: QueueRecord, _ query: JSON, view: NodeView) throws {
        let selection = try MessageSelection(query)
        // `place` lists a replacing job at the place that it inherited. `delivery` lists the next ready messages,
        // without a cursor.
        let order = query["order"]?.string ?? "id"
        let isUnfiltered = !selection.examinesContents && ["ids", "after", "end"].allSatisfy { query[$0] == nil }
        guard order == "id" || order == "place" || order == "delivery" && selection.state == .ready && isUnfiltered
        else {
            throw HTTPError(
                .badRequest, message: "'order' must be id, place, or delivery for ready messages without other criteria"
            )
        }
        guard selection.count != 0 else { throw HTTPError(.badRequest, message: "'count' must be at least 1") }
        browser = MessageBrowser(view: view)
        self.queue = queue
        self.selection = selection
        options = try MessageRequest(showing: query)
        isRaw = try query.flag("raw") ?? false
        self.order = order
        count = min(selection.count ?? Self.defaultCount, Self.countLimit)
    }

    mutating func answer(until deadline: Instant) async throws -> BrowseRoutes.Answer {
        if order == "place" { selection.preferDeliveryOrder() }
        var answer = order == "delivery" ? try await listNextDeliveries() : try await listSelected(until: deadline)
        if !consumerByIndex.isEmpty {
            let tags = try await browser.view.askAllNodes(ConsumerTagsRequest(vhost: queue.vhost, queue: queue.name))
            for (position, holder) in consumerByIndex {
                messages[position].consumer_tag = tags.compactMap { $0[holder.text] }.first
            }
        }
        answer.messages = messages
        return answer
    }

    private mutating func listSelected(until deadline: Instant) async throws -> BrowseRoutes.Answer {
        var last = try await addPage(until: deadline)
        while last.next != nil, messages.count < count, size < Self.sizeLimit, Instant.now < deadline {
            // Return the partial list. If the failure persists, the request for the next page reports it.
            guard var page = try? await addPage(until: deadline) else { break }
            page.scanned += last.scanned
            last = page
        }
        var answer = BrowseRoutes.Answer(last)
        answer.next = selection.cursor(after: last)
        return answer
    }

    /// Reads the delivery order once, and then the messages of each run of ascending IDs.
    private mutating func listNextDeliveries() async throws -> BrowseRoutes.Answer {
        var orderPage = try await browser.page(of: queue, selection, limit: count, goal: .deliveryOrder, until: .now)
        let deadline = Instant.now + browser.view.changeTimeout
        var rest = orderPage.order[...]
        while !rest.isEmpty, size < Self.peekSizeLimit, Instant.now < deadline {
            let ascendingRun = rest.prefix(1 + zip(rest, rest.dropFirst()).prefix { $0 < $1 }.count)
            selection = MessageSelection()
            selection.ids = Array(ascendingRun)
            let page = try await addPage(until: deadline)
            rest = rest.dropFirst(ascendingRun.count { $0 <= page.next ?? $0 })
            orderPage.scanned += page.scanned
        }
        return BrowseRoutes.Answer(orderPage)
    }

    private mutating func addPage(until deadline: Instant) async throws -> BrowsedPage {
        let page = try await browser.page(
            of: queue, selection, limit: count - messages.count, withBodies: true, deadline: deadline)
        for message in order == "place" ? page.messages.sortedByPlace() : page.messages {
            let listed = ListedMessage(message, in: selection.state, options, isRaw: isRaw)
            if selection.state == .unacknowledged { consumerByIndex[messages.count] = message.consumer }
            messages.append(listed)
            size += max(0, message.envelope.count - listed.payload_bytes) + listed.payload.utf8.count
            size += listed.stored?.utf8.count ?? 0
        }
        selection.after = page.next ?? page.end
        selection.end = page.end
        return page
    }
}

/// Asks a node for the tags of its consumers of a queue, by `ConsumerID.text`. The queue knows only the IDs.
struct ConsumerTagsRequest: NodeRequest {
    static let name = "consumer_tags"

    var vhost: String
    var queue: String

    func answer(_ view: NodeView) async throws -> [String: String] {
        let queueName = ConsumerView.Queue(name: queue, vhost: vhost)
        var tags: [String: String] = [:]
        for consumer in try await view.collect({ $0.consumerSnapshots(ClientFilter()) }) {
            if let id = consumer.id, ConsumerView.Queue(consumer) == queueName { tags[id.text] = consumer.tag }
        }
        return tags
    }
}
