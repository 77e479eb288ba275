package embeddeddriver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// minPeers is the least number of hosts in a cluster, and the number of copies of each message.
const minPeers = 3

// Guest as Options.Self joins a cluster as a client, without a copy of the messages.
const Guest = "none"

// minSecret is the least length of a cluster's secret in bytes. The secret is never sent. But an attacker who can
// connect to a host could check guesses against its certificate.
const minSecret = 32

// clustered reports whether the broker is a cluster.
func (o Options) clustered() bool { return len(o.Peers) > 0 }

// replicas returns how many hosts keep each message, 0 for a single host.
func (o Options) replicas() int {
	if o.clustered() {
		return minPeers
	}
	return 0
}

// guest reports whether this host uses a cluster without being one of its peers.
func (o Options) guest() bool { return o.Visit && o.clustered() || o.Self == Guest }

// checkCluster refuses settings that cannot form a cluster. key is the setting that is wrong.
func (o Options) checkCluster() (key string, err error) {
	switch {
	case !o.clustered() && o.Self != "":
		return "self", errors.New("has an effect only in a cluster; add peers, or remove it")
	case !o.clustered() && o.Secret != "":
		return "secret", errors.New("has an effect only in a cluster; add peers, or remove it")
	case !o.clustered():
		return "", nil
	case len(o.Peers) < minPeers:
		return "peers", fmt.Errorf("has %d of at least %d hosts: the cluster works while more than half of its hosts run, "+
			"so two hosts would stop as soon as either one does; name a third, or remove peers on a single host",
			len(o.Peers), minPeers)
	case o.Self != "" && o.Self != Guest && !slices.Contains(o.Peers, o.Self):
		return "self", fmt.Errorf("%q is not one of the peers; write one of %s, or %q for a host that keeps no messages",
			o.Self, strings.Join(o.Peers, ", "), Guest)
	case o.Self == Guest && o.Listen != "":
		return "listen", fmt.Errorf("is not possible with self = %q; let producers connect to a peer", Guest)
	case o.Secret == "":
		return "secret", errors.New("is missing; all hosts of the cluster need the same one. " +
			"Create a file with: openssl rand -hex 32 > cluster.key, and add secret = \"file:cluster.key\"")
	case len(o.Secret) < minSecret:
		return "secret", fmt.Errorf("has %d characters and could be guessed; it needs %d: openssl rand -hex 32",
			len(o.Secret), minSecret)
	}
	for i, p := range o.Peers {
		if slices.Contains(o.Peers[:i], p) {
			return "peers", fmt.Errorf("has %s twice; name each host once", p)
		}
		if slices.Contains(o.Peers, clientAddress(p)) {
			return "peers", fmt.Errorf("has %s and %s, but each host also uses the port after its own; leave one free",
				p, clientAddress(p))
		}
	}
	return "", nil
}

// checkPeer refuses an entry of peers that is not an address with a port.
func checkPeer(s string) error {
	host, port, err := net.SplitHostPort(s)
	n, numErr := strconv.Atoi(port)
	if err != nil || numErr != nil || host == "" || n < 1 || n >= 65535 {
		return errors.New("is not an address with a port; write one such as a.example:6222")
	}
	return nil
}

// clientAddress returns the address at which a peer serves commands and hosts that are not peers: the port after the
// one for other peers.
func clientAddress(peer string) string {
	host, port := splitPeer(peer)
	return net.JoinHostPort(host, strconv.Itoa(port+1))
}

// splitPeer splits an address that checkPeer accepted.
func splitPeer(peer string) (host string, port int) {
	host, text, _ := net.SplitHostPort(peer)
	port, _ = strconv.Atoi(text)
	return host, port
}

// findSelf returns the peer with an address of this machine.
func findSelf(ctx context.Context, peers []string) (string, error) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("addresses of this machine: %w", err)
	}
	var found []string
	var unknown error // the names that were not found
	for _, p := range peers {
		host, _ := splitPeer(p)
		ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		unknown = errors.Join(unknown, err)
		if slices.ContainsFunc(ips, func(ip netip.Addr) bool { return isOwn(own, ip) }) {
			found = append(found, p)
		}
	}
	switch len(found) {
	case 0:
		return "", errors.Join(fmt.Errorf("none of the peers has an address of this machine: set self to one of %s, "+
			"or to %q if this host keeps no messages", strings.Join(peers, ", "), Guest), unknown)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%s are all addresses of this machine: set self to the one of this host", strings.Join(found, ", "))
}

func isOwn(own []net.Addr, ip netip.Addr) bool {
	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip.AsSlice())
	})
}

// bindHost returns the address on which a peer listens: its own if that is a number of this machine, else all. A name
// may stand for a loopback address in the machine's own hosts file.
func bindHost(self string) string {
	host, _ := splitPeer(self)
	own, err := net.InterfaceAddrs()
	if ip, parseErr := netip.ParseAddr(host); err == nil && parseErr == nil && isOwn(own, ip) {
		return host
	}
	return "0.0.0.0"
}

// The server keeps a single host's messages and a cluster's in the same place.
var (
	streamsDir = filepath.Join("jetstream", hostAccount, "streams")
	metaDir    = filepath.Join("jetstream", "$SYS", "_js_", "_meta_")
)

// checkStore refuses a store that a single host made for a cluster, and the other way round. The server would delete
// the messages of a single host 30 seconds after it has joined a cluster, and could not read those of a cluster alone.
func checkStore(dir string, clustered bool) error {
	_, err := os.Stat(filepath.Join(dir, metaDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("store: %w", err)
	}
	ofCluster := err == nil
	if ofCluster == clustered {
		return nil
	}
	if ofCluster {
		return fmt.Errorf("the store %s belongs to a cluster, and one host alone cannot use it: set peers, or another dir", dir)
	}
	streams, err := os.ReadDir(filepath.Join(dir, streamsDir))
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(streams) == 0 {
		return nil
	}
	return errors.Join(err, fmt.Errorf("the store %[1]s has the messages of a single host, which a cluster would delete: "+
		"rename it (mv %[2]s %[3]s), start the hosts, then run: guesthand cluster import %[3]s",
		dir, drivers.ShellWord(dir), drivers.ShellWord(dir+"-single")))
}

// nodeFile has the name of this store in the cluster.
const nodeFile = "guesthand.node"

// nodeName returns the name under which the cluster knows this store: the peer's address and a random part. A store
// that was lost and begins again must have another name. Under the old one it would count for messages that it no
// longer has.
func nodeName(dir, self string) (string, error) {
	file := filepath.Join(dir, nodeFile)
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		name := self + nodeMark + strings.ToLower(rand.Text()[:8])
		return name, writeSynced(file, []byte(name+"\n"))
	}
	if err != nil {
		return "", fmt.Errorf("store: %w", err)
	}
	name := strings.TrimSpace(string(b))
	if was := peerOf(name); was != self {
		return "", fmt.Errorf("the store %s belongs to the peer %s, not to %s: set self and peers back, "+
			"or start with an empty dir and run: guesthand cluster replace %s %s",
			dir, was, self, drivers.ShellWord(was), drivers.ShellWord(self))
	}
	return name, nil
}

const nodeMark = "#"

// peerOf returns the address in a node's name.
func peerOf(name string) string {
	peer, _, _ := strings.Cut(name, nodeMark)
	return peer
}
