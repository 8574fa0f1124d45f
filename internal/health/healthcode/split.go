package healthcode

import "kineshim/internal/health"

const ClusterSplit health.Code = "cluster_split"

var splitChecks = []Check{
	{Code: ClusterSplit, Scope: EachServer, Impact: health.NotArmed, Alarm: "lost_writes", Explains: true},
}
