package main

import "kineshim/integration/e2e/upgrade"

// The core has one real test of each promise. Where a name doesn't state the promise, a comment
// does.

var coreOfCluster = []string{
	"TestMainJob_FailoverSwitchoverBackupRestore",
	"TestSwitchover_CostsOnlyAPause",
	"TestAllKilled_StartInAnyOrder",
	"TestForcedPromotion_LosesOnlyUnreplicatedWrites",
	"TestServeAlone_StandbyAfterOthersAreLost",
	"TestWitness_WipedIsReplaced",
	"TestShutdown_ResumesAfterPowerCut",
	"TestSettings_ChangeWithoutRestart",
	"TestAlarms_AreSentOnce",
	"TestCluster_IsMonitoredFromOutside",
	"TestPorts_AcceptOnlyMembers",
	"TestRenewal_LocksOutCopiedKeys",
	"TestK3sData_ImportsAndExports",
	"TestK3sAndApplication_SurviveFailover",
	"TestDatabaseCommand_CreateListDrop",
	"TestBackupServers_RecoverOnNewMachines",
}

var coreOfLab = prefixed("TestLab/row",
	"3", "7", "13", // a primary that hangs or loses power is replaced
	"11", "15", // the primary keeps serving without one other member
	"16", "19", "22", // no partition causes a split brain
	"29",       // the virtual address has one holder
	"30", "35", // full and failing disks
	"36",       // no clock is trusted
	"42", "44", // a rolled-back or lost disk replaces no newer copy
	"47",       // certificates
	"57",       // an outdated standby is not promoted
	"63", "68", // a crash within a promotion or a switchover
	"20c", "82", "83", "84", // after a power cut, more WAL wins, or the lost writes are saved
	"92b",        // an application doesn't stop Kubernetes
	"94b",        // a remote witness needs only outbound connections
	"98b", "98c", // a copy of it is refused, or the split is reported and can be ended
)

var coreOfNemesis = []string{"TestNemesis_ClientsNoticeNoFailure"}

var coreOfDiskFaults = []string{
	"TestFixed", // damage to one copy is found, never served, and repaired
	"TestHealthyDisks",
	"TestCorruptWAL_StandbyWaitsForThePrimary",
	"TestCatalogMarks_FromALogin",
	"TestHandoverLimit_SecondFindingNeedsTheAdvisedSwitchover",
	"TestSoloPrimary_WithPagesBeyondItsWALSparesTheStandby",
	"TestOnlyCopy_WrongKeysAreServedOnlyAfterAcceptLoss",
	"TestRejoin_OrdinaryFailoverEndsInARewind",
	"TestRejoin_ServerThatFailsOurQueriesIsCloned",
	"TestRemedy_KeysOfBothCopiesAreRestored",
	"TestRemedy_PassingFaultOfTheOnlyCopy",
}

var coreOfReleases = []string{
	"TestRollingUpgrade_AndDowngrade",
	"TestUpgrade_EveryOrderWithFailovers/w_b_a",
	"TestStoppedUpgrade_KeepsEverything/" + upgrade.Releases[0].Name,
	"TestBackup_OfReleaseIsRestored/" + upgrade.Previous.Name,
}

var coreOfSite = []string{
	"TestQuickstart_AndFailoverTest",
	"TestHostNetwork_NetworkdWithResolved", // the hosts' own networking works as it does without us
	"TestTutorial_PowerCutAndRestore",
	"TestMigrate_FromAServerWithOptionsAndAnAgent",
	"TestUpgrade_FromPackagesOfPreviousRelease",
	"TestWorkloads_ExclusivePodRunsOnceInPartitions",
	"TestVolumeBackup_SurvivesTheLossOfAServer",
	"TestVolumeMove_SurvivesKillsAndAFailover",
	"TestVolumeRecovery_OfAServerThatIsOnlyCutOff",
	"TestUpdates_WindowNeedsNobody",
	"TestChart_IsDeclaredUndoneAndRecovered",
}
