package backupservers

import (
	"crypto/rand"
	"testing"

	"github.com/minio/minio-go/v7"

	"kineshim/backup/store/storetest"
	"kineshim/integration/harness/seaweedfs"
	"kineshim/internal/config"
)

// LockedBucket is SeaweedFS's second bucket. Object lock keeps each version in it for a day.
const LockedBucket = "locked"

const bucket, accessKey = seaweedfs.Bucket, seaweedfs.AccessKey

func (s server) s3Config(address, secret string) config.Backup {
	return config.Backup{
		To: "s3://" + bucket + "/cluster", Endpoint: "http://" + address,
		CredentialsFile: s.write("credentials", accessKey+"\n"+secret+"\n", 0o644),
	}
}

// StartSeaweedFS starts the program in KINESHIM_WEED, and returns an empty destination.
func StartSeaweedFS(t testing.TB) config.Backup {
	s := newServer(t, seaweedfs.ProgramEnv)
	t.Cleanup(s.showLogAfterFailure)

	weed, err := seaweedfs.Start(t.Context(), s.dir)
	storetest.Check(t, err)
	t.Cleanup(func() { storetest.Check(t, weed.Stop()) })

	storetest.Check(t, weed.Client.MakeBucket(t.Context(), LockedBucket, minio.MakeBucketOptions{ObjectLocking: true}))
	storetest.Check(t, weed.Client.SetObjectLockConfig(t.Context(), LockedBucket,
		new(minio.Compliance), new(uint(1)), new(minio.Days)))
	return s.s3Config(weed.Address, weed.SecretKey)
}

// StartRclone starts rclone serve s3 with the program in KINESHIM_RCLONE, and returns an empty
// destination.
func StartRclone(t testing.TB) config.Backup {
	s := newServer(t, "KINESHIM_RCLONE")
	port, secret := s.port(), rand.Text()
	s.mkdir("data/" + bucket)
	s.start(port, "serve", "s3", "--addr=127.0.0.1:"+port, "--auth-key="+accessKey+","+secret, s.mkdir("data"))
	return s.s3Config("127.0.0.1:"+port, secret)
}
