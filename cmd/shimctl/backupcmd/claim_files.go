package backupcmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/backup/catalog"
	"kineshim/internal/process/service"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

// claimFiles tells where the files of the claims are that backup show prints. The backups of volumes have
// their catalog in the datastore, so the moment that is shown says which of them existed then.
type claimFiles struct {
	// show is the command that reads the same moment again, without a selection.
	show string
	// sourceFlags name the destination, unless that is the cluster's.
	sourceFlags string
	// namespace is "" unless a whole one is shown.
	namespace string

	enabled bool
	known   volumes.Catalog
	// unreadable has the errors of the catalog's entries, by their claim's UID.
	unreadable map[string]error
}

// repeatSource returns the given flags that volumes restore takes too, each after a space.
func repeatSource(flags *pflag.FlagSet) (repeated string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed || slices.Contains([]string{"at", "revision", "history", "namespace"}, f.Name) {
			return
		}
		value := f.Value.String()
		if f.Name == "recovery-key-file" && value == "-" { // the restore needs standard input for its confirmation
			value = "KEY_FILE"
		}
		repeated += " --" + f.Name + "=" + service.ShellQuote(value)
	})
	return repeated
}

func isAboutVolumes(key string) bool {
	return key == volumes.SettingKey || strings.HasPrefix(key, volumes.CatalogPrefix)
}

// add ignores a key that isn't about volumes.
func (f *claimFiles) add(key string, value []byte) {
	f.enabled = f.enabled || key == volumes.SettingKey
	if uid, isEntry := strings.CutPrefix(key, volumes.CatalogPrefix); isEntry {
		f.unreadable[uid] = f.known.AddJSON(value)
	}
}

// notes returns a line for each claim, and the steps for those that have a backup.
func (f *claimFiles) notes(claims []metav1.ObjectMeta) (lines []string) {
	var backups []volumes.Backup
	for _, claim := range claims {
		ref := claim.Namespace + "/" + claim.Name
		e, err := f.known[string(claim.UID)], f.unreadable[string(claim.UID)]
		list := "sudo shimctl volumes backups " + service.ShellQuote(ref) + f.sourceFlags

		var fate string
		switch {
		case err != nil:
			fate = fmt.Sprintf("it is unknown whether its files were backed up (%v). To see: %s", err, list)
		case rules.ExcludedFromBackups(claim):
			fate = "it was excluded from the backups of volumes. To look for one from another time: " + list
		case e.Last != nil:
			fate = "its files were backed up at " + catalog.Format(e.Last.Time) + ". For other times: " + list
			backups = append(backups, *e.Last)
		case !f.enabled:
			fate = "volumes weren't backed up at that time, so that backup doesn't have its files"
		case !e.UnusedAt.IsZero():
			fate = "it had no files at " + catalog.Format(e.UnusedAt) + ". To look for a later backup: " + list
		default:
			fate = "its files had no backup at that time. To look for a later one: " + list
		}
		lines = append(lines, "note: claim "+ref+": "+fate)
	}

	if len(backups) == 0 {
		return lines
	}
	return append(lines, f.steps(backups)...)
}

// steps bind the claims without a pod, by the annotation that the scheduler would set. A restore needs a
// bound claim, and an application that starts on an empty volume may initialize it, or sync its emptiness.
func (f *claimFiles) steps(backups []volumes.Backup) []string {
	var objects, bind []string
	if f.namespace != "" {
		objects = append(objects, service.ShellQuote("namespace/"+f.namespace))
	}
	claimsOn, newestOn := map[string][]string{}, map[string]time.Time{}
	for _, b := range backups {
		objects = append(objects, service.ShellQuote("pvc/"+b.Ref()))
		claim := "-n " + service.ShellQuote(b.Namespace) + " " + service.ShellQuote("pvc/"+b.Name)
		bind = append(bind,
			"  sudo kubectl annotate "+claim+" volume.kubernetes.io/selected-node="+service.ShellQuote(b.Server),
			"  sudo kubectl wait "+claim+" --for=jsonpath={.status.phase}=Bound --timeout=5m")

		claimsOn[b.Server] = append(claimsOn[b.Server], service.ShellQuote(b.Ref()))
		if b.Time.After(newestOn[b.Server]) {
			newestOn[b.Server] = b.Time
		}
	}

	lines := slices.Concat([]string{
		"If those claims were deleted, bring their files back BEFORE you apply the rest, or pods start on empty volumes:",
		"  " + f.show + " " + strings.Join(objects, " ") + " | sudo kubectl apply -f -",
	}, bind)
	for _, server := range slices.Sorted(maps.Keys(claimsOn)) {
		lines = append(lines, fmt.Sprintf("  sudo shimctl volumes restore %s --at '%s'%s   # on %s",
			strings.Join(claimsOn[server], " "), catalog.Format(newestOn[server]), f.sourceFlags, server))
	}
	return lines
}
