package backupcmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/backup/catalog"
	"kineshim/databases/appsecret"
	"kineshim/proto"
)

// twoDatabases is a primary with shop, which has rows, and blog, which is empty.
type twoDatabases struct{ proto.DatabasesClient }

func (twoDatabases) List(
	_ context.Context, q *proto.ListDatabasesRequest, _ ...grpc.CallOption,
) (*proto.ListDatabasesResponse, error) {
	return &proto.ListDatabasesResponse{Databases: []*proto.DatabaseInfo{
		{Name: "shop", Exists: true}, {Name: "blog", Exists: true, Empty: q.Inspect == "blog"},
	}}, nil
}

func TestDatabaseCheck_StopsUntilTheRowsAreBack(t *testing.T) {
	dump := func(database string, hour int) catalog.Entry {
		at := time.Date(2027, 1, 1, hour, 0, 0, 0, time.UTC)
		return catalog.Entry{Kind: catalog.Database, History: "c-1", Database: database, Time: at, Through: int64(hour)}
	}
	snapshot := catalog.Entry{Kind: catalog.Snapshot, History: "c-1", Time: dump("", 0).Time}
	backup := catalog.Catalog{snapshot, dump("wiki", 1), dump("wiki", 2), dump("blog", 2), dump("shop", 2)}
	check := databaseCheck{twoDatabases{}, databaseDumps{backup: backup, sourceFlags: " --from=/nas"}}

	for _, c := range []struct {
		database, request string
		isReplaced        bool
		want              string
	}{
		{},
		{database: "shop", request: "shop"},
		{database: "shop", isReplaced: true},
		{database: "blog"},
		{database: "blog", isReplaced: true, want: "blog is empty"},
		{database: "wiki", request: "wiki",
			want: "restore --database wiki " + atFlag(dump("wiki", 2)) + " --from=/nas"},
		{database: "wiki", want: "database create wiki --secret apps/login"},
		{database: "a; b", want: "--database 'a; b' --at TIME"},
	} {
		secret := &metav1.ObjectMeta{Namespace: "apps", Name: "login", Annotations: map[string]string{
			appsecret.Annotation: c.database, appsecret.RequestAnnotation: c.request,
		}}
		got, err := check.obstacle(t.Context(), secret, c.isReplaced)
		if err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: obstacle() = %q, %v", c, got, err)
		}
	}
}
