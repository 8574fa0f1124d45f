package health

const ClusterSplit Code = "cluster_split"

var splitChecks = []Check{
	{Code: ClusterSplit, Scope: EachServer, Impact: NotArmed, Alarm: "lost_writes", Explains: true,
		Meaning: "A member was copied, and two sides have made different decisions. Both may have acknowledged writes.",
		Remedy:  "[Keep one side, and replace the other](split.md)."},
}
