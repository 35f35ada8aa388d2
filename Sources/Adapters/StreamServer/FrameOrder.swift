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
    final class Turn {
        let subjects: [Subject]
        fileprivate(set) var start = Instant.zero
        fileprivate(set) var isOver = false
        /// Set if the frame is still pending when its action returns. Calling it answers the frame with a refusal.
        var giveUp: ((Refusal) -> Void)?
        fileprivate let size: Int
        fileprivate var action: ((Turn) -> Void)?

        fileprivate init(_ subjects: [Subject], size: Int, _ action: @escaping (Turn) -> Void) {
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
    private var turns: [Turn] = []
    /// The number of turns for each subject.
    private var uses: [Subject: Int] = [:]
    private var bytes = 0
    private var isAdvancing = false
    private let byteLimit: Int
    private let now: () -> Instant

    init(byteLimit: Int, now: @escaping () -> Instant) {
        self.byteLimit = byteLimit
        self.now = now
    }

    var isIdle: Bool { turns.isEmpty }
    /// Whether the connection must not be read.
    var isFull: Bool { turns.count >= FrameOrder.frameLimit || bytes > byteLimit }
    var running: [Turn] { turns.filter { $0.action == nil } }

    func isBusy(_ subjects: [Subject]) -> Bool { subjects.contains { uses[$0] != nil } }

    /// The subjects of a frame for a publisher or subscription: its ID and its stream. An unfinished frame may be
    /// about to give the ID to another stream.
    func subjects(of id: Subject, stream: String?) -> [Subject] {
        let pending = uses[id] == nil ? nil : turns.last { $0.subjects.contains(id) && $0.stream != nil }?.stream
        return [id] + Set([stream, pending].compactMap { $0 }).sorted().map { .stream($0) }
    }

    /// Runs `action` when all earlier frames with one of the subjects are finished, which may be at once.
    func add(_ subjects: [Subject], size: Int, _ action: @escaping (Turn) -> Void) {
        let turn = Turn(subjects, size: size, action)
        let mustWait = isBusy(subjects)
        turns.append(turn)
        bytes += size
        for subject in subjects { uses[subject, default: 0] += 1 }
        if !mustWait { run(turn) }
    }

    /// Ends the turn of a frame that has set `giveUp`.
    func finish(_ turn: Turn) {
        remove(turn)
        guard !isAdvancing else { return }
        isAdvancing = true
        while let next = firstRunnable() { run(next) }
        isAdvancing = false
    }

    func close() {
        for turn in turns {
            turn.isOver = true
            turn.action = nil
            turn.giveUp = nil
        }
        turns = []
        uses = [:]
        bytes = 0
    }

    private func run(_ turn: Turn) {
        turn.start = now()
        turn.action.take()?(turn)
        if turn.giveUp == nil { remove(turn) }
    }

    private func firstRunnable() -> Turn? {
        var taken: Set<Subject> = []
        return turns.first { turn in
            if turn.action != nil && taken.isDisjoint(with: turn.subjects) { return true }
            taken.formUnion(turn.subjects)
            return false
        }
    }

    private func remove(_ turn: Turn) {
        guard !turn.isOver, let index = turns.firstIndex(where: { $0 === turn }) else { return }
        turn.isOver = true
        turn.giveUp = nil
        turns.remove(at: index)
        bytes -= turn.size
        for subject in turn.subjects { uses[subject] = uses[subject].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }
}
