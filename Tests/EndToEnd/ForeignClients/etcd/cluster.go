// Package integration takes the place of etcd's package of the same name, so that etcd's own tests run against any
// server. They ask for a cluster and get processes of the command that MEMBER names, each behind gates that can treat
// its connections badly. What the tests do to the insides of a member is done here from outside.
package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"io/ioutil"
	"math/rand"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/etcdserver/api/v3lock/v3lockpb"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/transport"
)

const (
	// RequestWaitTimeout is how long tests wait for a request, or for the loss of a leader to be noticed.
	RequestWaitTimeout = 8 * time.Second
	// ThroughProxy tells tests whether etcd's gRPC proxy stands between.
	ThroughProxy = false

	tickDuration   = 10 * time.Millisecond
	requestTimeout = 20 * time.Second
	// How often it is asked whether what is waited for has come.
	pause = 10 * time.Millisecond
)

var (
	// Ten times as many as in etcd's own harness: these members are processes on a machine that does other things.
	electionTicks = 100

	testTLSInfo          = certificate("fixtures", "server")
	testTLSInfoIP        = certificate("fixtures", "server-ip")
	testTLSInfoExpired   = certificate("fixtures-expired", "server")
	testTLSInfoExpiredIP = certificate("fixtures-expired", "server-ip")

	defaultTokenJWT = "jwt,pub-key=./fixtures/server.crt,priv-key=./fixtures/server.key.insecure,sign-method=RS256,ttl=1s"
)

func certificate(folder, name string) transport.TLSInfo {
	return transport.TLSInfo{
		KeyFile:        "./" + folder + "/" + name + ".key.insecure",
		CertFile:       "./" + folder + "/" + name + ".crt",
		TrustedCAFile:  "./" + folder + "/ca.crt",
		ClientCertAuth: true,
	}
}

// ClusterConfig says what a test wants; zero values leave it to the server.
type ClusterConfig struct {
	Size               int
	PeerTLS, ClientTLS *transport.TLSInfo
	UseIP, UseGRPC     bool
	SkipCreatingClient bool

	AuthToken         string
	AuthTokenTTL      uint
	QuotaBackendBytes int64
	MaxTxnOps         uint
	MaxRequestBytes   uint
	SnapshotCount     uint64
	CorruptCheckTime  time.Duration

	SnapshotCatchUpEntries                                            uint64
	GRPCKeepAliveMinTime, GRPCKeepAliveInterval, GRPCKeepAliveTimeout time.Duration
	ClientMaxCallSendMsgSize, ClientMaxCallRecvMsgSize                int
	EnableLeaseCheckpoint, LeaseCheckpointPersist                     bool
	LeaseCheckpointInterval, WatchProgressNotifyInterval              time.Duration
}

type cluster struct {
	cfg     *ClusterConfig
	Members []*member
}

// ClusterV3 is a cluster with a client for each member.
type ClusterV3 struct {
	*cluster

	mu      sync.Mutex
	clients []*clientv3.Client
}

// NewClusterByConfig makes members and starts none.
func NewClusterByConfig(t testing.TB, cfg *ClusterConfig) *cluster {
	c := &cluster{cfg: cfg}
	for i := 0; i < cfg.Size; i++ {
		c.Members = append(c.Members, newMember(t, cfg, c))
	}
	for _, m := range c.Members {
		m.initialCluster = c.initialCluster(m)
	}
	return c
}

// NewClusterV3 starts a cluster.
func NewClusterV3(t testing.TB, cfg *ClusterConfig) *ClusterV3 {
	c := &ClusterV3{cluster: NewClusterByConfig(t, cfg)}
	c.Launch(t)
	if cfg.SkipCreatingClient {
		return c
	}
	for _, m := range c.Members {
		client, err := NewClientV3(m)
		if err != nil {
			c.cluster.Terminate(t)
			t.Fatalf("no client for %s: %v", m.Name, err)
		}
		c.clients = append(c.clients, client)
	}
	return c
}

// initialCluster names all members, and one that is about to join.
func (c *cluster) initialCluster(joining *member) string {
	var entries []string
	seen := false
	for _, m := range c.Members {
		seen = seen || m == joining
		entries = append(entries, m.Name+"="+m.PeerURLs[0].String())
	}
	if !seen {
		entries = append(entries, joining.Name+"="+joining.PeerURLs[0].String())
	}
	return strings.Join(entries, ",")
}

// Launch starts all members and waits until they serve.
func (c *cluster) Launch(t testing.TB) {
	for _, m := range c.Members {
		if err := m.start(); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range c.Members {
		m.WaitOK(t)
	}
	c.waitForMembers(t)
}

// waitForMembers waits until the first member knows the names and addresses of all.
func (c *cluster) waitForMembers(t testing.TB) {
	deadline := time.Now().Add(requestTimeout)
	for time.Now().Before(deadline) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		answer, err := c.Members[0].direct().MemberList(ctx)
		cancel()
		if err == nil && len(answer.Members) == len(c.Members) {
			complete := true
			for _, m := range answer.Members {
				complete = complete && len(m.ClientURLs) > 0
			}
			if complete {
				return
			}
		}
		time.Sleep(pause)
	}
	t.Fatal("the members don't know each other")
}

// Terminate stops all members and removes their data.
func (c *cluster) Terminate(t testing.TB) {
	for _, m := range c.Members {
		m.Terminate(t)
	}
}

// Terminate ends clients and members.
func (c *ClusterV3) Terminate(t testing.TB) {
	c.mu.Lock()
	for _, client := range c.clients {
		if client != nil {
			if err := client.Close(); err != nil {
				t.Error(err)
			}
		}
	}
	c.mu.Unlock()
	c.cluster.Terminate(t)
}

// TakeClient leaves a client to the test, which closes it.
func (c *ClusterV3) TakeClient(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clients[i] = nil
}

// Client is that of a member.
func (c *ClusterV3) Client(i int) *clientv3.Client { return c.clients[i] }

// RandClient is that of any member.
func (c *ClusterV3) RandClient() *clientv3.Client { return c.clients[rand.Intn(len(c.clients))] }

// WaitLeader waits until all running members agree on a leader, and tells its place.
func (c *cluster) WaitLeader(t testing.TB) int { return c.waitLeader(t, c.Members) }

func (c *cluster) waitLeader(t testing.TB, members []*member) int {
	deadline := time.Now().Add(3 * requestTimeout)
	for time.Now().Before(deadline) {
		leaders := map[uint64]bool{}
		place := -1
		for _, m := range members {
			if m.running() {
				leaders[m.s.Lead()] = true
			}
		}
		for i, m := range members {
			if m.running() && leaders[uint64(m.ID())] {
				place = i
			}
		}
		if len(leaders) == 1 && place >= 0 {
			return place
		}
		time.Sleep(pause)
	}
	t.Fatal("no leader")
	return -1
}

// WaitNoLeader waits until no running member knows a leader.
func (c *cluster) WaitNoLeader() { c.waitNoLeader(c.Members) }

func (c *cluster) waitNoLeader(members []*member) {
	for {
		led := false
		for _, m := range members {
			led = led || m.running() && m.s.Lead() != 0
		}
		if !led {
			return
		}
		time.Sleep(pause)
	}
}

// clusterMustProgress demands that a write through the first member reaches all.
func clusterMustProgress(t *testing.T, members []*member) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	key := fmt.Sprintf("progress-%d", rand.Int63())
	put, err := members[0].direct().Put(ctx, key, "here")
	for err != nil && ctx.Err() == nil {
		time.Sleep(pause)
		put, err = members[0].direct().Put(ctx, key, "here")
	}
	if err != nil {
		t.Fatalf("the cluster takes no writes: %v", err)
	}
	for _, m := range members {
		answer, err := m.direct().Get(ctx, key, clientv3.WithMinModRev(put.Header.Revision))
		if err != nil || len(answer.Kvs) != 1 {
			t.Fatalf("%s lacks what was written: %v, %v", m.Name, answer, err)
		}
	}
}

// AddMember adds a voter and starts it.
func (c *cluster) AddMember(t testing.TB) {
	m := newMember(t, c.cfg, c)
	if _, err := c.Members[0].direct().MemberAdd(context.Background(), m.PeerURLs.StringSlice()); err != nil {
		t.Fatal(err)
	}
	c.join(t, m)
}

// AddAndLaunchLearnerMember adds a learner and starts it.
func (c *ClusterV3) AddAndLaunchLearnerMember(t testing.TB) {
	m := newMember(t, c.cfg, c.cluster)
	if _, err := c.Members[0].direct().MemberAddAsLearner(context.Background(), m.PeerURLs.StringSlice()); err != nil {
		t.Fatal(err)
	}
	c.join(t, m)
}

func (c *cluster) join(t testing.TB, m *member) {
	m.joining = true
	m.initialCluster = c.initialCluster(m)
	if err := m.Launch(); err != nil {
		t.Fatal(err)
	}
	c.Members = append(c.Members, m)
	c.waitForMembers(t)
}

// MustNewMember makes the member that a test has added by itself; the test starts it.
func (c *ClusterV3) MustNewMember(t testing.TB, added *clientv3.MemberAddResponse) *member {
	m := newMember(t, c.cfg, c.cluster)
	m.joining = true
	m.listenForPeersAt(t, added.Member.PeerURLs[0])
	m.initialCluster = c.initialCluster(m)
	return m
}

// RemoveMember removes a member and waits until it has stopped.
func (c *cluster) RemoveMember(t testing.TB, id uint64) {
	var left []*member
	var removed *member
	for _, m := range c.Members {
		if uint64(m.ID()) == id {
			removed = m
		} else {
			left = append(left, m)
		}
	}
	if _, err := left[0].direct().MemberRemove(context.Background(), id); err != nil {
		t.Fatal(err)
	}
	select {
	case <-removed.StopNotify():
	case <-time.After(requestTimeout):
		t.Fatalf("%s runs on though it was removed", removed.Name)
	}
	removed.Terminate(t)
	c.Members = left
}

// GetLearnerMembers lists the learners.
func (c *ClusterV3) GetLearnerMembers() ([]*pb.Member, error) {
	answer, err := c.Client(0).MemberList(context.Background())
	if err != nil {
		return nil, err
	}
	var learners []*pb.Member
	for _, m := range answer.Members {
		if m.IsLearner {
			learners = append(learners, m)
		}
	}
	return learners, nil
}

// WaitClientV3 waits until a client is served.
func WaitClientV3(t testing.TB, kv clientv3.KV) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	for {
		_, err := kv.Get(ctx, "/")
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("a client isn't served: %v", err)
		}
		time.Sleep(pause)
	}
}

type grpcAPI struct {
	Cluster     pb.ClusterClient
	KV          pb.KVClient
	Lease       pb.LeaseClient
	Watch       pb.WatchClient
	Maintenance pb.MaintenanceClient
	Auth        pb.AuthClient
	Lock        v3lockpb.LockClient
	Election    v3electionpb.ElectionClient
}

// toGRPC gives the bare calls of a client's connection.
func toGRPC(client *clientv3.Client) grpcAPI {
	conn := client.ActiveConnection()
	return grpcAPI{
		pb.NewClusterClient(conn), pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewWatchClient(conn),
		pb.NewMaintenanceClient(conn), pb.NewAuthClient(conn), v3lockpb.NewLockClient(conn),
		v3electionpb.NewElectionClient(conn),
	}
}

func newClientV3(cfg clientv3.Config) (*clientv3.Client, error) { return clientv3.New(cfg) }

// Metric tells the value of a metric, or what follows its name.
func (m *member) Metric(name string) (string, error) {
	answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", m.clientPort))
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	defer http.DefaultClient.CloseIdleConnections()
	page, err := ioutil.ReadAll(answer.Body)
	if err != nil {
		return "", err
	}
	for _, line := range strings.Split(string(page), "\n") {
		if strings.HasPrefix(line, name) {
			return strings.TrimSpace(line[len(name):]), nil
		}
	}
	return "", nil
}

func cipherNames(suites []uint16) string {
	var names []string
	for _, suite := range suites {
		names = append(names, tls.CipherSuiteName(suite))
	}
	return strings.Join(names, ",")
}

var lastPort = 20000 + os.Getpid()%400*25

// freePort finds a port below those that the system gives to clients, so that a restarted member finds it free.
func freePort() int {
	for {
		lastPort++
		if listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", lastPort)); err == nil {
			listener.Close()
			return lastPort
		}
	}
}
