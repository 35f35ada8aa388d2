package import ArgumentParser

package struct BugName: ExpressibleByArgument, Sendable {
    /// The names for help and shell completion. `SimulationTests` checks them against the simulator's bugs.
    package static let allValueStrings = [
        "vote-not-persisted", "commit-old-term-by-counting", "ack-before-fsync", "snapshot-forgets-sessions",
        "live-entry-dropped", "footer-before-data", "relocation-before-fsync", "damage-cut", "lost-records-vote",
        "transfer-taken-for-loss", "failed-sync-retried", "page-cache-trusted", "change-before-barrier",
        "two-changes-at-once", "learner-counts", "removed-leader-counts-itself", "empty-store-votes",
        "overwritten-write-counts", "unwritten-entry-counts", "leader-not-held-on-to", "no-pre-vote",
        "matching-entries-truncated", "unverified-commit", "blind-vote", "silent-connection-kept",
        "fixed-stall-limit", "leadership-not-claimed", "unpaced-elections", "damaged-leader-campaigns", "blind-append",
        "blind-transfer",
        "unconfirmed-read", "early-promotion", "apply-before-commit", "snapshot-ack-before-fsync", "dictionary-order",
        "resent-commands-repeated", "expired-session-revived", "term-not-persisted", "directory-not-synced",
        "snapshot-forgets-deliveries", "dismissed-copy-counts", "older-copy-trusted",
        "incarnation-reused", "away-disk-retired", "survivors-not-heard", "own-clock-counts", "old-metadata-trusted",
        "refusal-forgotten", "settled-before-stored", "buried-early", "refused-letter-settled",
        "letters-renumbered", "deletion-not-sealed", "lease-not-sealed",
        "answered-by-one", "histories-merged", "late-connection-opens", "answered-for-main-loop",
        "metadata-lease-ignored", "declared-before-fence", "bound-before-fence", "stale-route-confirmed",
        "receipt-before-confirm", "ack-across-subscriptions", "snapshot-forgets-sequences",
        "snapshot-before-stream-sync", "ack-before-stream-sync", "install-without-records", "trim-too-much",
        "read-past-gap",
        "release-unverified", "readers-kept-waiting",
        "shovel-repeat-stored", "refused-message-overtaken", "old-shovel-consumer-kept", "shovel-ignores-refusal",
        "shovel-anchor-acknowledged", "shovel-forgets-position", "federation-unbinds-early", "puback-before-store",
        "packet-ids-forgotten", "pubrel-before-store",
        "deliveries-renumbered", "wills-lost-with-node", "suback-before-mesh", "claim-ignored",
        "connack-before-will", "retained-read-early", "mesh-gap-hidden", "abandoned-session-kept",
        "refused-publish-passed",
        "link-credit-ignored",
        "accepted-before-store", "drained-without-queue", "committed-despite-refusal", "committed-after-timeout",
        "retry-frees-slot", "redeliveries-are-free", "get-ignores-pause", "delivery-keeps-key",
        "lapsed-reservation-lost",
        "absent-voter-kept", "voters-ignore-zones", "healing-ignores-zones",
        "healed-by-shrinking", "healed-during-partition", "missed-events-skipped",
        "learner-log-ignored", "queue-ids-reused", "empty-replica-counted", "alarmed-node-chosen",
        "term-reused", "unsynced-vote-counts", "first-entry-synced-alone", "slow-commits-ignored", "lease-kept-at-stop",
        "feature-gate-removed", "compaction-before-staging", "late-answer-trusted", "delayed-message-dropped",
        "spool-dropped", "alarms-kept-on-main-loop", "leader-guessed", "close-confirmed-early",
        "all-letters-recalled", "floor-not-sent", "floor-passes-blocked",
        "gaps-not-closed", "unroutable-job-dropped", "letter-in-transit-moved", "late-copy-stored",
        "keys-cut-alike", "key-ceiling-not-sent",
        "transit-not-saved",
        "spooled-for-each-queue", "commit-abandoned", "transaction-torn",
        "stream-not-delayed", "queue-marked-by-name",
        "auto-delete-kept-local", "declaration-forgotten",
        "unrelated-route-refused", "topic-waits-after-pause", "partition-hidden", "waiting-node-counted",
        "announcement-kept", "stale-repeat-answered", "stale-memory-trusted", "old-count-trusted", "count-repeated",
        "stopped-node-witnesses", "minority-witnesses", "needed-node-spared", "rollback-forgotten", "stranger-leads",
        "reclaimed-message-settled", "reclaimed-message-committed",
        "unbound-before-fence",
    ]

    package static var defaultCompletionKind: CompletionKind { .list(allValueStrings) }

    package let text: String

    package init?(argument: String) {
        guard BugName.allValueStrings.contains(argument) else { return nil }
        text = argument
    }
}
