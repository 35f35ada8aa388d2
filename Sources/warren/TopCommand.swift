import ArgumentParser
import Foundation
package import ManagementClient
import UnixSignals

extension TopView.Order: ExpressibleByArgument {}

struct TopCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Shows nodes and queues with their rates, again and again.",
        discussion: """
            Keys: s sorts the queues by the next of rate, ready, unacked and name; q ends. Where standard output is no \
            terminal, one screen is printed.
            """)

    @OptionGroup var connection: NodeOptions

    @Flag(help: "Prints one screen, whole, and ends.")
    var once = false

    @Option(help: "By what the queues are sorted: rate, ready, unacked or name.")
    var sort = TopView.Order.rate

    @Option(help: ArgumentHelp("Time from one look to the next.", valueName: "seconds"))
    var interval = 1.0

    /// The last line of the screen says why nothing new comes.
    var silenceLimit: Duration { .seconds(10) }
    var saysThatItWaits: Bool { false }

    func validate() throws {
        guard interval >= 0.1 && interval <= 3_600 else {
            throw ValidationError("The interval is 0.1 to 3600 seconds.")
        }
    }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        let start = ContinuousClock.now
        var view = TopView(order: sort)
        view.take(try await TopSample(client, clock: start))
        guard !once, let terminal = Terminal() else {
            // Rates need two looks.
            try? await Task.sleep(for: .seconds(interval))
            view.take(try await TopSample(client, clock: start))
            for line in view.lines(width: .max, height: .max) { print(line.text) }
            return true
        }
        defer { terminal.restore() }
        await watch(&view, terminal, client, since: start)
        return true
    }

    private enum Event: Sendable {
        case sample(TopSample)
        case failure(String)
        case key(UInt8)
        case resized
        case end
    }

    /// Draws what comes until the user has seen enough.
    private func watch(
        _ view: inout TopView, _ terminal: Terminal, _ client: ManagementClient, since start: ContinuousClock.Instant
    ) async {
        let (events, sink) = AsyncStream.makeStream(of: Event.self)
        Terminal.keys { sink.yield(.key($0)) }
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm, .sighup, .sigwinch)
        let tasks = [
            Task { for await signal in signals { sink.yield(signal == .sigwinch ? .resized : .end) } },
            Task { await look(client, since: start) { sink.yield($0) } },
        ]
        defer { for task in tasks { task.cancel() } }
        draw(view, terminal)
        for await event in events {
            switch event {
            case .sample(let sample): view.take(sample)
            case .failure(let reason): view.trouble = reason
            case .key(UInt8(ascii: "s")): view.order = view.order.next
            // Ctrl-C comes as a key.
            case .key(UInt8(ascii: "q")), .key(3), .end: return
            case .key, .resized: break
            }
            draw(view, terminal)
        }
    }

    private func look(
        _ client: ManagementClient, since start: ContinuousClock.Instant, _ tell: (Event) -> Void
    ) async {
        while !Task.isCancelled {
            try? await Task.sleep(for: .seconds(interval))
            do throws(ManagementFailure) {
                tell(.sample(try await TopSample(client, clock: start)))
            } catch {
                tell(.failure(error.description))
            }
        }
    }

    private func draw(_ view: TopView, _ terminal: Terminal) {
        let size = Terminal.size
        terminal.show(
            view.lines(width: size.width, height: size.height, keys: "q quit   s sort (by \(view.order.rawValue))"))
    }
}
