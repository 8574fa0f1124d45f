package backupcmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/databases/appsecret"
	"kineshim/proto"
)

// onlyShop is a primary with one database.
type onlyShop struct{ proto.DatabasesClient }

func (onlyShop) List(
	context.Context, *proto.ListDatabasesRequest, ...grpc.CallOption,
) (*proto.ListDatabasesResponse, error) {
	return &proto.ListDatabasesResponse{Databases: []*proto.DatabaseInfo{{Name: "shop", Exists: true}}}, nil
}

func TestDatabaseCheck_StopsAtADroppedDatabase(t *testing.T) {
	check := databaseCheck{onlyShop{}, " --at=1h"}
	for _, c := range []struct{ database, request, want string }{
		{"", "", ""},
		{"shop", "shop", ""},
		{"wiki", "wiki", "backup restore --database wiki --at=1h"},
		{"wiki", "", "database create wiki --secret apps/login"},
		{"a; b", "", "--database 'a; b'"},
	} {
		secret := &metav1.ObjectMeta{Namespace: "apps", Name: "login", Annotations: map[string]string{
			appsecret.Annotation: c.database, appsecret.RequestAnnotation: c.request,
		}}
		got, err := check.obstacle(t.Context(), secret)
		if err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("obstacle(%q) = %q, %v; want %q", c.database, got, err, c.want)
		}
	}
}
