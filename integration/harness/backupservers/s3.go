package backupservers

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"kineshim/backup/store/storetest"
	"kineshim/internal/config"
)

// LockedBucket is SeaweedFS's second bucket. Object lock keeps each version in it for a day.
const LockedBucket = "locked"

const bucket, accessKey = "backups", "KINESHIMTEST"

func (s server) s3Config(port, secret string) config.Backup {
	return config.Backup{
		To: "s3://" + bucket + "/cluster", Endpoint: "http://127.0.0.1:" + port,
		CredentialsFile: s.write("credentials", accessKey+"\n"+secret+"\n", 0o644),
	}
}

// StartSeaweedFS starts the program in KINESHIM_WEED, and returns an empty destination.
func StartSeaweedFS(t testing.TB) config.Backup {
	s := newServer(t, "KINESHIM_WEED")
	port, secret := s.port(), rand.Text()
	identities := fmt.Sprintf(`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}],
		"actions": ["Admin", "Read", "Write", "List"]}]}`, accessKey, secret)
	args := []string{
		"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + s.mkdir("data"), "-master.telemetry=false",
		"-master.volumeSizeLimitMB=64", "-volume.max=50", "-volume.minFreeSpace=100MiB",
		"-s3", "-s3.config=" + s.write("s3.json", identities, 0o600),
		"-s3.port.iceberg=0", "-s3.localSocket=" + s.dir + "/s3.sock", "-filer.localSocket=" + s.dir + "/filer.sock",
	}
	for part, httpPort := range map[string]string{"master": s.port(), "volume": s.port(), "filer": s.port(), "s3": port} {
		grpcPort := s.port()
		args = append(args, "-"+part+".port="+httpPort, "-"+part+".port.grpc="+grpcPort)
		// No flag moves these sockets, and they remain when the server is killed.
		t.Cleanup(func() { storetest.Check(t, os.RemoveAll("/tmp/seaweedfs-"+part+"-grpc-"+grpcPort+".sock")) })
	}
	s.start(port, args...)

	client, err := minio.New("127.0.0.1:"+port, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secret, "")})
	storetest.Check(t, err)
	s.until("the bucket is created", func(ctx context.Context) error {
		return client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{})
	})
	storetest.Check(t, client.MakeBucket(t.Context(), LockedBucket, minio.MakeBucketOptions{ObjectLocking: true}))
	storetest.Check(t, client.SetObjectLockConfig(t.Context(), LockedBucket,
		new(minio.Compliance), new(uint(1)), new(minio.Days)))
	// One of a new server's first uploads takes 20 s, longer than tests wait for a backup.
	for _, name := range []string{"warm-up/1", "warm-up/2", "warm-up/3"} {
		s.until("an upload succeeds", func(ctx context.Context) error {
			_, err := client.PutObject(ctx, bucket, name, strings.NewReader("x"), 1,
				minio.PutObjectOptions{DisableContentSha256: true})
			return err
		})
	}
	return s.s3Config(port, secret)
}

// StartRclone starts rclone serve s3 with the program in KINESHIM_RCLONE, and returns an empty
// destination.
func StartRclone(t testing.TB) config.Backup {
	s := newServer(t, "KINESHIM_RCLONE")
	port, secret := s.port(), rand.Text()
	s.mkdir("data/" + bucket)
	s.start(port, "serve", "s3", "--addr=127.0.0.1:"+port, "--auth-key="+accessKey+","+secret, s.mkdir("data"))
	return s.s3Config(port, secret)
}
