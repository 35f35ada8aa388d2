/// Formats a count like `1 queue` or `2000 queues`. The digits are not grouped, because scripts read these lines.
func plural(_ count: some BinaryInteger, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }
