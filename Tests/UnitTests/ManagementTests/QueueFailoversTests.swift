import ManagementClient
import ManagementFormat
import Testing

@Suite struct QueueFailoversTests {
    private func timelineLane(_ node: String, _ time: Int64, _ text: String) -> JSON {
        let event: JSON = ["event": "of_a_later_release", "microseconds": .integer(time), "text": .string(text)]
        return ["node": .string(node), "recorded": .bool(node != "a"), "events": [event]]
    }

    @Test func eachNodeHasAColumnAndTheEventsAreInOrder() throws {
        let lanes = [
            timelineLane("a", 500, "beats"), timelineLane("b", 4_250, "wins\u{1b}[2J"),
            timelineLane("c", 2_000, "refuses a pre-vote because it has a leader"),
        ]
        let timeline: JSON = [
            "term": .integer(2), "old_leader": "a", "new_leader": "b", "reason": "link_reset",
            "began_microseconds": .integer(1_000), "total_microseconds": .integer(3_250),
            "clock_uncertainty_microseconds": .integer(120), "lanes": .array(lanes), "later": true,
            "stages": [
                ["name": "pre_vote", "microseconds": .integer(3_000)], ["name": "vote", "microseconds": .integer(250)],
            ],
        ]
        let failovers = try QueueFailovers([timeline])
        let expected = """
            1970-01-01 00:00:00, term 2: the leader changed from a to b (link reset)
              3.25 ms = election 3.25
              Clock uncertainty between the nodes: 0.12 ms
              a is unreachable or has restarted, so its lane shows only what others saw.

                   ms │ a                           │ b                           │ c
              ────────┼─────────────────────────────┼─────────────────────────────┼────────────────────────────
                -0.50 │ beats                       │                             │
                 1.00 │                             │                             │ refuses a pre-vote because
                      │                             │                             │ it has a leader
                 3.25 │                             │ wins [2J                    │
            """
        #expect(failovers.text(clock: LocalClock(zone: "UTC")) == expected)
        #expect(failovers.json == [timeline])
    }

    @Test func anEmptyAnswerIsExplainedAndAMalformedOneIsRefused() throws {
        #expect(try QueueFailovers([]).text().contains("no failover"))
        #expect(throws: ManagementFailure.self) { try QueueFailovers([["term": "2"]]) }
    }
}
