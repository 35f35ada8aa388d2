import Synchronization

final class LastLines: Sendable {
    private let lines = Mutex<[String]>([])
    private let limit: Int

    init(_ limit: Int) { self.limit = limit }

    func add(_ line: String) {
        lines.withLock {
            $0.append(line)
            if $0.count >= 2 * limit { $0.removeFirst($0.count - limit) }
        }
    }

    func print() {
        for line in lines.withLock({ $0.suffix(limit) }) { Swift.print(line) }
    }
}
