package integration

import (
	"context"
	"errors"
	"fmt"
	"io/ioutil"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/transport"
	"go.etcd.io/etcd/pkg/types"
	"google.golang.org/grpc"
)

// ServerConfig is what tests read and change of a member's configuration.
type ServerConfig struct {
	Name                 string
	DataDir              string
	PeerURLs, ClientURLs types.URLs
	QuotaBackendBytes    int64
	CorruptCheckTime     time.Duration
	ElectionTicks        int
}

// ReqTimeout is how long a server works on a request at most.
func (c *ServerConfig) ReqTimeout() time.Duration {
	return 5*time.Second + 2*c.ElectionTimeout()
}

// ElectionTimeout is how long a member waits for its leader.
func (c *ServerConfig) ElectionTimeout() time.Duration {
	return time.Duration(c.ElectionTicks) * tickDuration
}

type member struct {
	ServerConfig
	PeerTLSInfo, ClientTLSInfo *transport.TLSInfo
	DialOptions                []grpc.DialOption

	s *server

	cfg            *ClusterConfig
	cluster        *cluster
	initialCluster string
	joining        bool

	clientPort, peerPort int
	clientGate, peerGate *gate
	process              *exec.Cmd
	stopped              chan struct{}
	own                  *clientv3.Client
}

func newMember(t testing.TB, cfg *ClusterConfig, c *cluster) *member {
	directory, err := ioutil.TempDir("", "member")
	if err != nil {
		t.Fatal(err)
	}
	m := &member{cfg: cfg, cluster: c, PeerTLSInfo: cfg.PeerTLS, ClientTLSInfo: cfg.ClientTLS}
	m.Name = filepath.Base(directory)
	m.DataDir = directory
	m.QuotaBackendBytes, m.CorruptCheckTime = cfg.QuotaBackendBytes, cfg.CorruptCheckTime
	m.ElectionTicks = electionTicks
	m.clientPort, m.peerPort = freePort(), freePort()
	m.s = &server{member: m}
	m.stopped = make(chan struct{})
	host := "localhost"
	if cfg.UseIP {
		host = "127.0.0.1"
	}
	m.ClientURLs = types.MustNewURLs([]string{fmt.Sprintf("%s://%s:%d", scheme(cfg.ClientTLS), host, freePort())})
	m.listenForPeersAt(t, fmt.Sprintf("%s://127.0.0.1:%d", scheme(cfg.PeerTLS), freePort()))
	return m
}

func scheme(info *transport.TLSInfo) string {
	if info == nil {
		return "http"
	}
	return "https"
}

func (m *member) listenForPeersAt(t testing.TB, address string) {
	urls, err := types.NewURLs([]string{address})
	if err != nil {
		t.Fatal(err)
	}
	m.PeerURLs = urls
}

// start opens the gates and starts the process.
func (m *member) start() error {
	var err error
	if m.clientGate, err = newGate(m.ClientURLs[0], m.clientPort, nil); err != nil {
		return err
	}
	if m.peerGate, err = newGate(m.PeerURLs[0], m.peerPort, m.cluster); err != nil {
		return err
	}
	command := strings.Fields(os.Getenv("MEMBER"))
	if len(command) == 0 {
		return errors.New("MEMBER must name the server's command")
	}
	m.process = exec.Command(command[0], append(command[1:], m.flags()...)...)
	if directory := os.Getenv("MEMBER_LOGS"); directory != "" {
		log, err := os.OpenFile(filepath.Join(directory, m.Name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		defer log.Close()
		m.process.Stderr, m.process.Stdout = log, log
	}
	if err := m.process.Start(); err != nil {
		return err
	}
	m.stopped = make(chan struct{})
	go func(process *exec.Cmd, stopped chan struct{}) {
		process.Wait()
		close(stopped)
	}(m.process, m.stopped)
	return nil
}

func (m *member) flags() []string {
	listen := func(url url.URL, port int) string { return fmt.Sprintf("%s://127.0.0.1:%d", url.Scheme, port) }
	flags := []string{
		"--name", m.Name, "--data-dir", m.DataDir,
		"--listen-client-urls", listen(m.ClientURLs[0], m.clientPort),
		"--advertise-client-urls", m.ClientURLs[0].String(),
		"--listen-peer-urls", listen(m.PeerURLs[0], m.peerPort),
		"--initial-advertise-peer-urls", m.PeerURLs[0].String(),
		"--initial-cluster", m.initialCluster,
		"--heartbeat-interval", fmt.Sprint(m.ElectionTimeout().Milliseconds() / 10),
		"--election-timeout", fmt.Sprint(m.ElectionTimeout().Milliseconds()),
		"--bcrypt-cost", "4", "--strict-reconfig-check=false",
	}
	if m.joining {
		flags = append(flags, "--initial-cluster-state", "existing")
	}
	number := func(flag string, value uint64) {
		if value != 0 {
			flags = append(flags, flag, fmt.Sprint(value))
		}
	}
	duration := func(flag string, value time.Duration) {
		if value != 0 {
			flags = append(flags, flag, value.String())
		}
	}
	number("--quota-backend-bytes", uint64(m.QuotaBackendBytes))
	number("--max-txn-ops", uint64(m.cfg.MaxTxnOps))
	number("--max-request-bytes", uint64(m.cfg.MaxRequestBytes))
	number("--snapshot-count", m.cfg.SnapshotCount)
	number("--auth-token-ttl", uint64(m.cfg.AuthTokenTTL))
	duration("--grpc-keepalive-min-time", m.cfg.GRPCKeepAliveMinTime)
	duration("--grpc-keepalive-interval", m.cfg.GRPCKeepAliveInterval)
	duration("--grpc-keepalive-timeout", m.cfg.GRPCKeepAliveTimeout)
	interval := m.cfg.WatchProgressNotifyInterval
	if interval == 0 {
		interval = v3rpc.GetProgressReportInterval()
	}
	duration("--experimental-watch-progress-notify-interval", interval)
	duration("--experimental-corrupt-check-time", m.CorruptCheckTime)
	if m.cfg.EnableLeaseCheckpoint {
		flags = append(flags, "--experimental-enable-lease-checkpoint")
	}
	if m.cfg.AuthToken != "" {
		flags = append(flags, "--auth-token", m.cfg.AuthToken)
	}
	flags = append(flags, tlsFlags("--", m.cfg.ClientTLS)...)
	return append(flags, tlsFlags("--peer-", m.cfg.PeerTLS)...)
}

func tlsFlags(prefix string, info *transport.TLSInfo) []string {
	if info == nil {
		return nil
	}
	flags := []string{prefix + "cert-file", info.CertFile, prefix + "key-file", info.KeyFile}
	if info.TrustedCAFile != "" {
		flags = append(flags, prefix+"trusted-ca-file", info.TrustedCAFile)
	}
	if info.ClientCertAuth {
		flags = append(flags, prefix+"client-cert-auth")
	}
	if len(info.CipherSuites) > 0 && prefix == "--" {
		flags = append(flags, "--cipher-suites", cipherNames(info.CipherSuites))
	}
	return flags
}

func (m *member) running() bool {
	select {
	case <-m.stopped:
		return false
	default:
		return m.process != nil
	}
}

// direct is a client past the gate, for what the tests take from a member's insides.
func (m *member) direct() *clientv3.Client {
	if m.own == nil {
		endpoint := fmt.Sprintf("%s://127.0.0.1:%d", scheme(m.cfg.ClientTLS), m.clientPort)
		client, err := connect(endpoint, m.cfg.ClientTLS, clientv3.Config{})
		if err != nil {
			panic(err)
		}
		m.own = client
	}
	return m.own
}

func connect(endpoint string, info *transport.TLSInfo, cfg clientv3.Config) (*clientv3.Client, error) {
	cfg.Endpoints = []string{endpoint}
	if info != nil {
		tls, err := info.ClientConfig()
		if err != nil {
			return nil, err
		}
		cfg.TLS = tls
	}
	return clientv3.New(cfg)
}

// NewClientV3 connects to a member through its gate.
func NewClientV3(m *member) (*clientv3.Client, error) {
	return connect(m.GRPCAddr(), m.ClientTLSInfo, clientv3.Config{
		DialTimeout:        5 * time.Second,
		DialOptions:        append([]grpc.DialOption{grpc.WithBlock()}, m.DialOptions...),
		MaxCallSendMsgSize: m.cfg.ClientMaxCallSendMsgSize,
		MaxCallRecvMsgSize: m.cfg.ClientMaxCallRecvMsgSize,
	})
}

// Launch starts the member and waits until it takes connections.
func (m *member) Launch() error {
	if err := m.start(); err != nil {
		return err
	}
	deadline := time.Now().Add(requestTimeout)
	for m.running() && time.Now().Before(deadline) {
		if m.status() != nil {
			return nil
		}
		time.Sleep(pause)
	}
	return fmt.Errorf("%s doesn't serve", m.Name)
}

// status asks the member itself; nil says that it doesn't answer.
func (m *member) status() *clientv3.StatusResponse {
	if m.own == nil {
		// gRPC would wait a second after its first failure.
		conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", m.clientPort))
		if err != nil {
			return nil
		}
		conn.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	status, err := m.direct().Status(ctx, m.direct().Endpoints()[0])
	if err == rpctypes.ErrUserEmpty {
		// Later releases tell nobody who hasn't logged in, and this one has its state again.
		return &clientv3.StatusResponse{Header: &pb.ResponseHeader{MemberId: uint64(m.s.id)}, Leader: uint64(m.s.id)}
	}
	if err != nil {
		return nil
	}
	m.s.id = types.ID(status.Header.MemberId)
	return status
}

// WaitStarted waits until the member serves.
func (m *member) WaitStarted(t testing.TB) {
	m.waitUntil(t, func(*clientv3.StatusResponse) bool { return true })
}

// WaitOK waits until the member serves and knows a leader.
func (m *member) WaitOK(t testing.TB) {
	m.waitUntil(t, func(status *clientv3.StatusResponse) bool { return status.Leader != 0 })
}

func (m *member) waitUntil(t testing.TB, condition func(*clientv3.StatusResponse) bool) {
	for deadline := time.Now().Add(requestTimeout); time.Now().Before(deadline) && m.running(); {
		if status := m.status(); status != nil && condition(status) {
			return
		}
		time.Sleep(pause)
	}
	t.Fatalf("%s doesn't get ready", m.Name)
}

// ReadyNotify is closed once the member serves.
func (m *member) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	go func() {
		defer close(ready)
		for m.running() && m.status() == nil {
			time.Sleep(pause)
		}
	}()
	return ready
}

// StopNotify is closed once the process has ended.
func (m *member) StopNotify() <-chan struct{} { return m.stopped }

// Stop ends the process at once and keeps its data.
func (m *member) Stop(t testing.TB) {
	if m.own != nil {
		m.own.Close()
		m.own = nil
	}
	if m.process != nil {
		m.process.Process.Kill()
		<-m.stopped
	}
	for _, gate := range []*gate{m.clientGate, m.peerGate} {
		if gate != nil {
			gate.close()
		}
	}
}

// Restart starts a stopped member with its data.
func (m *member) Restart(t testing.TB) error { return m.Launch() }

// Terminate stops the member and removes its data.
func (m *member) Terminate(t testing.TB) {
	m.Stop(t)
	if err := os.RemoveAll(m.DataDir); err != nil {
		t.Error(err)
	}
}

func (m *member) GRPCAddr() string { return m.ClientURLs[0].String() }
func (m *member) URL() string      { return m.ClientURLs[0].String() }
func (m *member) ID() types.ID     { return m.s.ID() }

func (m *member) DropConnections()    { m.clientGate.drop() }
func (m *member) PauseConnections()   { m.clientGate.pause() }
func (m *member) UnpauseConnections() { m.clientGate.resume() }
func (m *member) Blackhole()          { m.clientGate.darken() }
func (m *member) Unblackhole()        { m.clientGate.lighten() }

// InjectPartition loses everything between this member and others.
func (m *member) InjectPartition(t testing.TB, others ...*member) {
	for _, other := range others {
		m.peerGate.cut(other)
		other.peerGate.cut(m)
	}
}

// RecoverPartition undoes InjectPartition.
func (m *member) RecoverPartition(t testing.TB, others ...*member) {
	for _, other := range others {
		m.peerGate.join(other)
		other.peerGate.join(m)
	}
}

// Pause cuts the member off from all others.
func (m *member) Pause() { m.InjectPartition(nil, m.others()...) }

// Resume undoes Pause.
func (m *member) Resume() { m.RecoverPartition(nil, m.others()...) }

func (m *member) others() []*member {
	var others []*member
	for _, other := range m.cluster.Members {
		if other != m && other.running() {
			others = append(others, other)
		}
	}
	return others
}

// server is what tests ask of a member's insides.
type server struct {
	member *member
	id     types.ID
}

func (s *server) ID() types.ID {
	for s.id == 0 {
		s.member.status()
	}
	return s.id
}

// Lead is the leader that the member knows, or 0.
func (s *server) Lead() uint64 {
	if status := s.member.status(); status != nil {
		return status.Leader
	}
	return 0
}

func (s *server) Leader() types.ID { return types.ID(s.Lead()) }

func (s *server) TransferLeadership() error {
	for _, other := range s.member.others() {
		_, err := s.member.direct().MoveLeader(context.Background(), uint64(other.ID()))
		return err
	}
	return nil
}

func (s *server) Alarm(ctx context.Context, request *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return pb.NewMaintenanceClient(s.member.direct().ActiveConnection()).Alarm(ctx, request)
}

// ElectionTimeout is how long a member waits for its leader.
func (m *member) ElectionTimeout() time.Duration {
	return time.Duration(m.ElectionTicks) * tickDuration
}

// checkLeaderTransition waits until a member knows another leader than the old one, and tells it.
func checkLeaderTransition(m *member, old uint64) uint64 {
	for {
		if leader := m.s.Lead(); leader != 0 && leader != old {
			return leader
		}
		time.Sleep(pause)
	}
}
