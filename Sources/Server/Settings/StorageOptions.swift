package import LogStore

/// The settings of the node log.
package struct StorageOptions: Sendable {
    /// `segment_size`.
    package var log = LogConfiguration()
    /// `scrub_interval` and `scrub_rate`: the background checksum verification of the log's cold segments.
    package var scrub = ScrubConfiguration()
    /// `sync_delay_file`: see `SyncDelay`.
    package var syncDelayFile: String?
}
