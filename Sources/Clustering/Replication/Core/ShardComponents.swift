import LogStore
import Primitives

/// The components of a shard. Each keeps its state private, and sees the shard only through its own host protocol.
final class ShardComponents {
    let membership: MembershipReconciler
    let readiness: ReplicaReadiness
    let snapshotTaker: SnapshotTaker
    let logBudget: LogBudget
    let snapshotJobs: SnapshotJobs
    let snapshotSender: SnapshotSender
    let snapshotReceiver: SnapshotReceiver
    let repair: EntryRepair
    let logVerifier: LogVerifier
    let startHistories: StartHistoryExchange
    let verifier: DirectoryVerifier
    let counts: CountExchange
    let epochs: EpochStarter
    let rollbacks: RollbackDetector
    let directories: DirectoryRegistry
    let lossRecovery: LossRecovery
    let idle: IdleReplicas
    let campaigns: CampaignScheduler
    let lateLeaders: LateLeaders
    let balancer: LeadershipBalancer
    let leaders: LeaderDirectory
    let absences: AbsenceDetector
    let healer: ReplicaHealer
    let metadataQueries: MetadataQueries
    let metadataProposer: MetadataProposer
    let lifecycle: ReplicaLifecycle
    let entryLoader: EntryLoader
    let linearizableReads: LinearizableReads
    let catchUps: CatchUpScheduler
    let clock: EntryClock
    let tracer: MessageTracer
    let workers: WorkerShards

    init(_ shard: Shard, recovered: RecoveredDirectory) {
        membership = MembershipReconciler(shard)
        readiness = ReplicaReadiness(shard)
        snapshotTaker = SnapshotTaker(shard)
        logBudget = LogBudget(shard)
        snapshotJobs = SnapshotJobs(shard)
        snapshotSender = SnapshotSender(shard)
        snapshotReceiver = SnapshotReceiver(shard)
        repair = EntryRepair(shard)
        logVerifier = LogVerifier(shard)
        startHistories = StartHistoryExchange(shard)
        verifier = DirectoryVerifier(shard)
        counts = CountExchange(shard)
        epochs = EpochStarter(shard)
        rollbacks = RollbackDetector(shard)
        directories = DirectoryRegistry(shard)
        lossRecovery = LossRecovery(shard)
        idle = IdleReplicas(shard)
        campaigns = CampaignScheduler(shard)
        lateLeaders = LateLeaders(shard)
        balancer = LeadershipBalancer(shard)
        leaders = LeaderDirectory(shard)
        absences = AbsenceDetector(shard)
        healer = ReplicaHealer(shard)
        metadataQueries = MetadataQueries(shard)
        metadataProposer = MetadataProposer(shard)
        lifecycle = ReplicaLifecycle(shard, recovered)
        entryLoader = EntryLoader(shard)
        linearizableReads = LinearizableReads(shard)
        catchUps = CatchUpScheduler(shard)
        clock = EntryClock(shard)
        tracer = MessageTracer(shard)
        workers = WorkerShards(shard)
    }

    /// The earliest time at which a component's `runTimers` has work to do.
    var nextDeadline: Instant {
        var next = min(min(campaigns.nextDeadline, balancer.nextDeadline), healer.nextDeadline)
        next = min(next, min(entryLoader.nextDeadline, absences.nextDeadline))
        next = min(next, min(metadataProposer.nextDeadline, metadataQueries.nextDeadline))
        next = min(next, membership.nextDeadline)
        next = min(next, min(directories.nextDeadline, verifier.nextDeadline))
        next = min(next, min(startHistories.nextDeadline, clock.nextDeadline))
        return min(next, idle.nextDeadline)
    }
}

extension Shard {
    var membership: MembershipReconciler { components.membership }
    package var readiness: ReplicaReadiness { components.readiness }
    var snapshotTaker: SnapshotTaker { components.snapshotTaker }
    package var logBudget: LogBudget { components.logBudget }
    package var snapshotJobs: SnapshotJobs { components.snapshotJobs }
    var snapshotSender: SnapshotSender { components.snapshotSender }
    var snapshotReceiver: SnapshotReceiver { components.snapshotReceiver }
    package var repair: EntryRepair { components.repair }
    var logVerifier: LogVerifier { components.logVerifier }
    package var startHistories: StartHistoryExchange { components.startHistories }
    package var verifier: DirectoryVerifier { components.verifier }
    package var counts: CountExchange { components.counts }
    package var epochs: EpochStarter { components.epochs }
    package var rollbacks: RollbackDetector { components.rollbacks }
    package var directories: DirectoryRegistry { components.directories }
    package var lossRecovery: LossRecovery { components.lossRecovery }
    package var idle: IdleReplicas { components.idle }
    package var campaigns: CampaignScheduler { components.campaigns }
    package var lateLeaders: LateLeaders { components.lateLeaders }
    package var balancer: LeadershipBalancer { components.balancer }
    package var leaders: LeaderDirectory { components.leaders }
    package var healer: ReplicaHealer { components.healer }
    package var absences: AbsenceDetector { components.absences }
    package var metadataQueries: MetadataQueries { components.metadataQueries }
    var metadataProposer: MetadataProposer { components.metadataProposer }
    package var lifecycle: ReplicaLifecycle { components.lifecycle }
    package var entryLoader: EntryLoader { components.entryLoader }
    var linearizableReads: LinearizableReads { components.linearizableReads }
    var catchUps: CatchUpScheduler { components.catchUps }
    package var clock: EntryClock { components.clock }
    package var tracer: MessageTracer { components.tracer }
    package var workers: WorkerShards { components.workers }
    package var inspector: ShardInspector { ShardInspector(self) }
}

extension Shard: MembershipReconcilerHost, ReplicaReadinessHost, SnapshotTakerHost, SnapshotJobsHost,
    SnapshotSenderHost, SnapshotReceiverHost, EntryRepairHost, LogVerifierHost, StartHistoryExchangeHost,
    RollbackDetectorHost, DirectoryRegistryHost, LossRecoveryHost, CampaignSchedulerHost, LeadershipBalancerHost,
    LeaderDirectoryHost, AbsenceDetectorHost, MetadataQueriesHost, MetadataProposerHost, ReplicaLifecycleHost,
    EntryLoaderHost, LinearizableReadsHost, CatchUpSchedulerHost, LogBudgetHost, ReplicaHealerHost,
    DirectoryVerifierHost, CountExchangeHost, EpochStarterHost, PeerAdmissionHost
{}
