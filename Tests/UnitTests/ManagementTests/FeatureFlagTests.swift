import Foundation
import Management
import Testing
import Topology

@Suite struct FeatureFlagTests {
    /// As in a cluster that has just been bootstrapped, or is in the middle of an upgrade.
    @Test func pendingFeatureIsShownAsDisabled() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let flag = FeatureFlagView(.replicatedAutoDelete, Topology())
        let json = String(decoding: try encoder.encode(flag), as: UTF8.self)
        #expect(
            json == #"{"desc":"Durable auto-delete queues are replicated","doc_url":"","#
                + #""name":"replicated_auto_delete_queues","provided_by":"warren","#
                + #""stability":"stable","state":"disabled"}"#)
    }
}
