import ArgumentParser
import Foundation
package import ManagementClient
import UnixSignals

extension TopView.Order: ExpressibleByArgument {}

struct TopCommand: ReadingCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Shows a live view of nodes, queues and message rates.",
        discussion: """
            Keys: s changes the sort order (rate, ready, unacked, name); n and p, or the arrow keys, show the next and \
            previous page; g and G show the first and last page; q quits. If standard output is not a terminal, the \
            command prints one screen and exits.
            """)

    @OptionGroup var connection: NodeOptions

    @Flag(help: "Print one complete screen and exit.")
    var once = false

    @Option(help: "Sort order of the queues.")
    var sort = TopView.Order.rate

    @Option(help: ArgumentHelp("Time between updates.", valueName: "seconds"))
    var interval = 1.0

    @Option(
        help: ArgumentHelp(
            "Page of queues to show first.", discussion: "By default, a printed screen lists all queues.",
            valueName: "number"))
    var page: Int?

    @Option(help: ArgumentHelp("Queues per printed page. A terminal shows as many as fit.", valueName: "count"))
    var pageSize = 100

    /// The timeout is short, so that the screen's last line soon reports an unresponsive node.
    var silenceLimit: Duration { .seconds(10) }
    var reportsWaiting: Bool { false }
    var warnsOfMinorityView: Bool { true }

    func validate() throws {
        guard interval >= 0.1 && interval <= 3_600 else {
            throw ValidationError("--interval must be between 0.1 and 3600 seconds.")
        }
        try QueuePage.Paging.validate(number: page, size: pageSize)
    }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        let start = ContinuousClock.now
        var view = TopView(order: sort, page: page ?? 1)
        let printedPaging = page.map { QueuePage.Paging(number: $0, size: pageSize, order: sort) }
        let firstRequest =
            once || !Terminal.isInteractive ? printedPaging : view.pageRequest(height: Terminal.size.height)
        view.update(try await TopSample(client, firstRequest, clock: start))
        guard !once, let terminal = Terminal() else {
            // A rate needs two samples.
            try? await Task.sleep(for: .seconds(interval))
            view.update(try await TopSample(client, printedPaging, clock: start))
            for line in view.lines(width: .max, height: .max) { print(line.text) }
            return true
        }
        defer { terminal.restore() }
        await runInteractively(&view, terminal, client, since: start)
        return true
    }

    private enum Event: Sendable {
        case sample(TopSample)
        case failure(String)
        case updateDue
        case key(UInt8)
        case resized
        case end
    }

    /// Redraws the screen until the user quits. A new page is requested at once, unless a request is in flight: a key
    /// that is held down must not make the node sort all queues thirty times a second.
    private func runInteractively(
        _ view: inout TopView, _ terminal: Terminal, _ client: ManagementClient, since start: ContinuousClock.Instant
    ) async {
        let (events, sink) = AsyncStream.makeStream(of: Event.self)
        Terminal.readKeys { sink.yield(.key($0)) }
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm, .sighup, .sigwinch)
        let signalWatcher = Task { for await signal in signals { sink.yield(signal == .sigwinch ? .resized : .end) } }
        defer { signalWatcher.cancel() }
        var keys = TopKeys()
        var lastRequest: QueuePage.Paging?
        // The timer of the next update, or nil while a request is in flight.
        var timer: Task<Void, Never>? = scheduleUpdate(sink)
        // The page size is recomputed, because the first sample shows how many lines the node table takes.
        sink.yield(.resized)
        for await event in events {
            switch event {
            case .sample(let sample):
                view.update(sample)
                timer = scheduleUpdate(sink)
            case .failure(let reason):
                view.lastError = reason
                timer = scheduleUpdate(sink)
            case .updateDue: lastRequest = nil
            case .key(let byte):
                guard let command = keys.handle(byte) else { continue }
                if command == .quit { return }
                view.handle(command, height: Terminal.size.height)
            case .resized: break
            case .end: return
            }
            let size = Terminal.size
            let request = view.pageRequest(height: size.height)
            if timer != nil, request != lastRequest {
                timer?.cancel()
                timer = nil
                lastRequest = request
                Task { _ = sink.yield(await TopCommand.fetchSample(client, request, since: start)) }
            }
            terminal.show(view.lines(width: size.width, height: size.height, keys: view.keys(height: size.height)))
        }
    }

    private func scheduleUpdate(_ sink: AsyncStream<Event>.Continuation) -> Task<Void, Never> {
        let time = Duration.seconds(interval)
        return Task {
            try? await Task.sleep(for: time)
            if !Task.isCancelled { sink.yield(.updateDue) }
        }
    }

    private static func fetchSample(
        _ client: ManagementClient, _ request: QueuePage.Paging, since start: ContinuousClock.Instant
    ) async -> Event {
        do throws(ManagementFailure) {
            return .sample(try await TopSample(client, request, clock: start))
        } catch {
            return .failure(error.description)
        }
    }
}
