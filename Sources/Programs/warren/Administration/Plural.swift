import ManagementClient
import ManagementFormat

/// Formats a count like `1 queue` or `2000 queues`. The digits are not grouped, because scripts read these lines.
func plural(_ count: some BinaryInteger, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }

/// Shows an unknown count as a question mark.
func plural(_ count: Int64?, _ noun: String) -> String { "\(count.inline) \(noun)\(count == 1 ? "" : "s")" }
