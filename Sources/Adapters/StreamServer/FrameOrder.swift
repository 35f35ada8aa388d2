import Gateway
import Primitives

/// Runs the frames of one connection in order if they share a subject, such as a stream, and concurrently otherwise. A
/// stream that does not answer therefore delays only its own frames.
final class FrameOrder {
    enum Subject: Hashable {
        case stream(String)
        case publisher(UInt8)
        case subscription(UInt8)
        /// The set of existing streams and super streams.
        case metadata
    }

    /// One frame's exclusive use of its subjects.
    final class Ticket {
        let subjects: [Subject]
        fileprivate(set) var start = Instant.zero
        fileprivate(set) var isFinished = false
        /// An action sets this to keep its frame pending. Calling it answers the frame with a refusal.
        var refuse: ((Refusal) -> Void)?
        fileprivate let size: Int
        fileprivate var action: ((Ticket) -> Void)?

        fileprivate init(_ subjects: [Subject], size: Int, _ action: @escaping (Ticket) -> Void) {
            self.subjects = subjects
            self.size = size
            self.action = action
        }

        var stream: String? {
            for case .stream(let name) in subjects { return name }
            return nil
        }
    }

    private static let frameLimit = 1_024

    /// The frames that run or wait, in the order of their arrival.
    private var tickets: [Ticket] = []
    private var ticketCounts: [Subject: Int] = [:]
    private var bytes = 0
    private var isAdvancing = false
    private let byteLimit: Int
    private let now: () -> Instant

    init(byteLimit: Int, now: @escaping () -> Instant) {
        self.byteLimit = byteLimit
        self.now = now
    }

    var isIdle: Bool { tickets.isEmpty }
    /// Whether the connection must not be read.
    var isFull: Bool { tickets.count >= FrameOrder.frameLimit || bytes > byteLimit }
    var running: [Ticket] { tickets.filter { $0.action == nil } }

    func isBusy(_ subjects: [Subject]) -> Bool { subjects.contains { ticketCounts[$0] != nil } }

    /// The subjects of a frame for a publisher or subscription: its ID and its stream. An unfinished frame may be
    /// about to give the ID to another stream.
    func subjects(of id: Subject, stream: String?) -> [Subject] {
        let pending =
            ticketCounts[id] == nil ? nil : tickets.last { $0.subjects.contains(id) && $0.stream != nil }?.stream
        return [id] + Set([stream, pending].compactMap { $0 }).sorted().map { .stream($0) }
    }

    /// Runs `action` when all earlier frames with one of the subjects are finished, which may be at once.
    func add(_ subjects: [Subject], size: Int, _ action: @escaping (Ticket) -> Void) {
        let ticket = Ticket(subjects, size: size, action)
        let mustWait = isBusy(subjects)
        tickets.append(ticket)
        bytes += size
        for subject in subjects { ticketCounts[subject, default: 0] += 1 }
        if !mustWait { run(ticket) }
    }

    /// Releases the ticket of a frame that has set `refuse`.
    func finish(_ ticket: Ticket) {
        remove(ticket)
        guard !isAdvancing else { return }
        isAdvancing = true
        while let next = firstRunnable() { run(next) }
        isAdvancing = false
    }

    func close() {
        for ticket in tickets {
            ticket.isFinished = true
            ticket.action = nil
            ticket.refuse = nil
        }
        tickets = []
        ticketCounts = [:]
        bytes = 0
    }

    private func run(_ ticket: Ticket) {
        ticket.start = now()
        ticket.action.take()?(ticket)
        if ticket.refuse == nil { remove(ticket) }
    }

    private func firstRunnable() -> Ticket? {
        var lockedSubjects: Set<Subject> = []
        return tickets.first { ticket in
            if ticket.action != nil && lockedSubjects.isDisjoint(with: ticket.subjects) { return true }
            lockedSubjects.formUnion(ticket.subjects)
            return false
        }
    }

    private func remove(_ ticket: Ticket) {
        guard !ticket.isFinished, let index = tickets.firstIndex(where: { $0 === ticket }) else { return }
        ticket.isFinished = true
        ticket.refuse = nil
        tickets.remove(at: index)
        bytes -= ticket.size
        for subject in ticket.subjects {
            ticketCounts[subject] = ticketCounts[subject].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
    }
}
