package embeddeddriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// Member is one host of a cluster, as the others see it.
type Member struct {
	Peer string `json:"peer"` // its address in peers
	// State is Current for a host that has everything, Behind for one that is catching up, and Away.
	State string `json:"state"`
	// Leads is the streams whose messages this host confirms at the moment.
	Leads []string `json:"leads"`
	// Why says what a host that is not current lacks.
	Why      string `json:"why,omitempty"`
	name, id string // the node's, in the cluster
}

// The states of a member.
const (
	Current = "current"
	Behind  = "behind"
	Away    = "away"
)

// ErrNotCluster: the options name no peers.
var ErrNotCluster = errors.New("the broker is not a cluster: it has no peers")

// Control sees and changes which hosts belong to a cluster. It connects to any host that runs.
type Control struct {
	nc, host *nats.Conn // as the system's user, who sees the hosts, and as the hosts' own, who sees the messages
	js       jetstream.JetStream
	size     int // the number of hosts that belong to the cluster
}

// Connect connects to the cluster of o.
func Connect(ctx context.Context, o Options) (*Control, error) {
	if !o.clustered() {
		return nil, ErrNotCluster
	}
	t, err := newTrust(o.Secret)
	if err != nil {
		return nil, err
	}
	c := &Control{size: len(o.Peers)}
	if c.nc, err = t.connect(ctx, o.Peers, systemUser); err != nil {
		return nil, err
	}
	if c.host, err = t.connect(ctx, o.Peers, hostUser); err == nil {
		c.js, err = jetstream.New(c.host)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (t *trust) connect(ctx context.Context, peers []string, user string) (*nats.Conn, error) {
	nc, err := nats.Connect(clientURLs(peers), nats.UserInfo(user, t.password), nats.Secure(t.tls),
		nats.Name("guesthand cluster"), nats.Timeout(connectWait), nats.MaxReconnects(-1), nats.ReconnectWait(time.Second))
	if err != nil {
		return nil, fmt.Errorf("no host of the cluster answers at %s: %w", clientURLs(peers), err)
	}
	return nc, ctx.Err()
}

// Close ends the connection.
func (c *Control) Close() {
	c.nc.Close()
	if c.host != nil {
		c.host.Close()
	}
}

const (
	connectWait = 2 * time.Second
	// answerWait is how long hosts may take to answer a question to all of them.
	answerWait  = 3 * time.Second
	requestWait = 10 * time.Second
)

// Members returns the hosts of the cluster in the order of their addresses. The error says so if there is no quorum.
func (c *Control) Members(ctx context.Context) ([]Member, error) {
	var meta *server.MetaClusterInfo
	var there []string
	err := ask(ctx, c.nc, "JSZ", func(name string, js server.JSInfo) bool {
		there = append(there, peerOf(name))
		if js.Meta != nil && js.Meta.Leader == name {
			meta = js.Meta
		}
		return meta != nil
	})
	if err != nil {
		return nil, err
	}
	if meta == nil {
		return nil, fmt.Errorf("the cluster has no leader: more than half of its hosts must run, and %s answered", orNone(there))
	}
	health := map[string]server.HealthStatus{}
	err = ask(ctx, c.nc, "HEALTHZ", func(name string, h server.HealthStatus) bool {
		health[name] = h
		away := func(p *server.PeerInfo) bool { return p.Offline || health[p.Name].Status != "" }
		return health[meta.Leader].Status != "" && !slices.ContainsFunc(meta.Replicas, func(p *server.PeerInfo) bool { return !away(p) })
	})
	if err != nil {
		return nil, err
	}
	ms := []Member{member(meta.Leader, meta.Peer, health)}
	for _, r := range meta.Replicas {
		m := member(r.Name, r.Peer, health)
		if r.Offline {
			m.State, m.Why = Away, "does not answer"
		} else if !r.Current {
			m.behind(fmt.Sprintf("%d changes behind", r.Lag))
		}
		ms = append(ms, m)
	}
	if err := c.addStreams(ctx, ms); err != nil {
		return nil, err
	}
	slices.SortFunc(ms, func(a, b Member) int { return strings.Compare(a.name, b.name) })
	return ms, nil
}

// addStreams adds what the streams' leaders know about the members.
func (c *Control) addStreams(ctx context.Context, ms []Member) error {
	ctx, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	led := map[string]bool{}
	streams := c.js.ListStreams(ctx)
	for s := range streams.Info() {
		if s.Cluster != nil && s.Cluster.Leader != "" {
			led[s.Config.Name] = true
			addStream(ms, s)
		}
	}
	names := c.js.StreamNames(ctx) // the list above may leave out streams without a leader
	for name := range names.Name() {
		if !led[name] {
			allBehind(ms, name+" has no leader")
		}
	}
	return errors.Join(streams.Err(), names.Err())
}

// addStream adds a stream to the member that leads it. It marks the members that lack a part of it, and all of them
// while it has too few copies. The copy of a host that was removed does not count.
func addStream(ms []Member, s *jetstream.StreamInfo) {
	copies := 0
	for i := range ms {
		m := &ms[i]
		if m.name == s.Cluster.Leader {
			m.Leads = append(m.Leads, s.Config.Name)
			copies++
		}
		if at := slices.IndexFunc(s.Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == m.name }); at >= 0 {
			copies++
			if !keepsUp(s.Cluster.Replicas[at]) {
				m.behind("is still copying " + s.Config.Name)
			}
		}
	}
	if copies < s.Config.Replicas {
		allBehind(ms, "copies of "+s.Config.Name+" are missing")
	}
}

// usualLag is how many writes a host may be behind while it keeps up. The leader confirms a write when two hosts have
// it, so under load the third is almost never current.
const usualLag = 32

func keepsUp(p *jetstream.PeerInfo) bool {
	return p.Current || p.Lag > 0 && p.Lag <= usualLag && p.Active > 0 && p.Active < time.Second
}

func (m *Member) behind(why string) {
	if m.State == Current {
		m.State, m.Why = Behind, why
	}
}

func allBehind(ms []Member, why string) {
	for i := range ms {
		ms[i].behind(why)
	}
}

// unknownPeer is a host that has been away since all others started. They know that it exists, but not its address.
const unknownPeer = "unknown"

func member(name, id string, health map[string]server.HealthStatus) Member {
	m := Member{Peer: peerOf(name), name: name, id: id, State: Current, Leads: []string{}}
	if m.Peer == name { // the server says that it does not know the name
		m.Peer = unknownPeer
	}
	h, answered := health[name]
	switch {
	case !answered:
		m.State, m.Why = Away, "does not answer"
	case h.Error != "":
		m.State, m.Why = Behind, h.Error
	}
	return m
}

// ask puts a question to every server. It returns when visit does true, or after answerWait.
func ask[T any](ctx context.Context, nc *nats.Conn, what string, visit func(name string, answer T) bool) error {
	inbox := nc.NewRespInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	defer sub.Unsubscribe()
	if err := nc.PublishRequest("$SYS.REQ.SERVER.PING."+what, inbox, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	for {
		m, err := sub.NextMsgWithContext(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
		var answer struct {
			Server server.ServerInfo `json:"server"`
			Data   T                 `json:"data"`
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			return fmt.Errorf("the answer of a host cannot be read: %w", err)
		}
		if visit(answer.Server.Name, answer.Data) {
			return nil
		}
	}
}

// Replace removes the host at the address old, whose store is lost, and waits until the one at the address new has a
// copy of everything. The two may be the same address, if the host runs again with an empty store.
func (c *Control) Replace(ctx context.Context, old, new string) error {
	ms, err := c.Members(ctx)
	if err != nil {
		return err
	}
	lost, err := c.lost(ms, old, new)
	if err != nil || lost == nil {
		return err
	}
	if err := c.remove(ctx, *lost); err != nil {
		return fmt.Errorf("remove %s: %w", old, err)
	}
	return nil
}

// lost returns the host to remove, nil if that was done before.
func (c *Control) lost(ms []Member, old, new string) (*Member, error) {
	runs := func(peer string) bool {
		return slices.ContainsFunc(ms, func(m Member) bool { return m.Peer == peer && m.State != Away })
	}
	if !runs(new) {
		return nil, fmt.Errorf("%s has not joined the cluster: start the host there with an empty store and the cluster's peers, "+
			"then run this command again", new)
	}
	if old != new && runs(old) {
		return nil, fmt.Errorf("%s is still running: stop the host there first", old)
	}
	var unknown []*Member
	for i := range ms {
		switch m := &ms[i]; {
		case m.State == Away && m.Peer == old:
			return m, nil
		case m.State == Away && m.Peer == unknownPeer:
			unknown = append(unknown, m)
		}
	}
	switch {
	case len(unknown) == 0 || len(ms) <= c.size: // the new host is there, and no one too many
		return nil, nil
	case len(unknown) > 1:
		return nil, fmt.Errorf("%d hosts are away, and the others do not know which one is %s: start the ones that are not lost, "+
			"then run this command again", len(unknown), old)
	}
	return unknown[0], nil
}

func (c *Control) remove(ctx context.Context, m Member) error {
	ctx, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	body, err := json.Marshal(server.JSApiMetaServerRemoveRequest{Peer: m.id})
	if err != nil {
		return err
	}
	answer, err := c.nc.RequestWithContext(ctx, server.JSApiRemoveServer, body)
	if err != nil {
		return err
	}
	var out server.JSApiMetaServerRemoveResponse
	if err := json.Unmarshal(answer.Data, &out); err != nil {
		return err
	}
	if out.Error != nil {
		return out.Error
	}
	return nil
}

// AwaitCurrent waits until every host is there and has a copy of everything, and reports each change to progress.
func (c *Control) AwaitCurrent(ctx context.Context, progress func([]Member)) error {
	last := ""
	for {
		ms, err := c.Members(ctx)
		if err == nil && fmt.Sprint(ms) != last {
			last = fmt.Sprint(ms)
			progress(ms)
		}
		if err == nil && !slices.ContainsFunc(ms, func(m Member) bool { return m.State != Current }) {
			return nil
		}
		if connect.Sleep(ctx, time.Second); ctx.Err() != nil {
			return errors.Join(errors.New("the cluster is not complete yet"), err)
		}
	}
}
