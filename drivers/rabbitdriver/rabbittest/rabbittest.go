// Package rabbittest is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package runs RabbitMQ nodes as separate processes for tests, which can kill them. Each node has free
// loopback ports, its own data and its own Erlang port mapper.
package rabbittest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// Binary is the environment variable with the path of the rabbitmq-server script. `make test-all` sets it. Otherwise
// the one in PATH is used.
const Binary = "GUESTHAND_TEST_RABBITMQ"

// upWait is the longest time for a node's start, which takes 9 s on an idle machine.
const upWait = 3 * time.Minute

// withManyFiles is a script that runs the program $0 with a higher limit of open files. RabbitMQ reserves files for its queues.
// With a user's usual limit of 1,024, a shared node stops accepting connections in the middle of the tests.
const withManyFiles = `ulimit -S -n 16384 2>/dev/null || ulimit -S -n "$(ulimit -H -n)"; exec "$0"`

// Node is a RabbitMQ node on loopback ports.
type Node struct {
	// URL is the AMQP address, which stays the same after a restart.
	URL string

	binary string
	dir    string
	name   string
	cookie string // the secret that the nodes of a cluster share
	port   int
	epmd   int
	env    []string

	releasePorts func()

	mu    sync.Mutex
	cmd   *exec.Cmd
	ended chan struct{} // closed when cmd has ended
	log   *bytes.Buffer
}

// Options configure a node.
type Options struct {
	// Config is added to rabbitmq.conf.
	Config string
	// Erlang is added to the arguments of the Erlang machine, such as "-rabbit channel_tick_interval 500".
	Erlang string

	join *Node // a node of the cluster that the new one joins
}

// Find returns the path of the rabbitmq-server script, or an error if there is none.
func Find() (string, error) {
	if p := os.Getenv(Binary); p != "" {
		if _, err := os.Stat(p); err != nil {
			return "", fmt.Errorf("$%s: %w", Binary, err)
		}
		return p, nil
	}
	p, err := exec.LookPath("rabbitmq-server")
	if err != nil {
		return "", fmt.Errorf("no rabbitmq-server in $%s or PATH; `make test-all` unpacks Debian's", Binary)
	}
	return p, nil
}

// Start runs a node until the test ends. It skips the test if RabbitMQ is not installed.
func Start(t testing.TB, o Options) *Node {
	t.Helper()
	if _, err := Find(); err != nil {
		t.Skip(err)
	}
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Remove(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// New runs a node until Remove is called, for nodes that several tests share.
func New(o Options) (*Node, error) {
	binary, err := Find()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "rabbittest")
	if err != nil {
		return nil, err
	}
	ports, release, err := servertest.FreePorts(3)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	n := &Node{binary: binary, dir: dir, port: ports[0], epmd: ports[1], cookie: rand.Text(), releasePorts: release,
		name: fmt.Sprintf("guesthand%d@localhost", ports[0])}
	n.URL = fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", n.port)
	if o.join != nil {
		n.epmd, n.cookie = o.join.epmd, o.join.cookie
		o.Config += fmt.Sprintf("\ncluster_formation.peer_discovery_backend = classic_config\n"+
			"cluster_formation.classic_config.nodes.1 = %s\ncluster_formation.classic_config.nodes.2 = %s", o.join.name, n.name)
	}
	if err = n.configure(o, ports[2]); err == nil {
		err = n.up()
	}
	if err != nil {
		return nil, errors.Join(err, n.Remove())
	}
	return n, nil
}

func (n *Node) configure(o Options, distribution int) error {
	conf := fmt.Sprintf("listeners.tcp.1 = 127.0.0.1:%d\nlog.console = true\nlog.console.level = warning\nlog.file = "+
		"false\n%s\n", n.port, o.Config)
	for name, text := range map[string]string{"rabbitmq.conf": conf, "enabled_plugins": "[].\n", "env.conf": "",
		".erlang.cookie": n.cookie} {
		if err := os.WriteFile(filepath.Join(n.dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	erlang := strings.TrimSpace("+S 2:2 -kernel inet_dist_use_interface {127,0,0,1} " + o.Erlang)
	n.env = append(os.Environ(),
		"HOME="+n.dir, // for the Erlang cookie
		"RABBITMQ_NODENAME="+n.name,
		"RABBITMQ_MNESIA_BASE="+filepath.Join(n.dir, "data"),
		"RABBITMQ_LOG_BASE="+filepath.Join(n.dir, "log"),
		"RABBITMQ_CONFIG_FILE="+filepath.Join(n.dir, "rabbitmq.conf"),
		"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(n.dir, "enabled_plugins"),
		"RABBITMQ_CONF_ENV_FILE="+filepath.Join(n.dir, "env.conf"),
		fmt.Sprintf("RABBITMQ_DIST_PORT=%d", distribution),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+erlang,
		// By default, idle threads of an Erlang machine spin, also in rabbitmqctl. And a node binds each of its threads
		// to one core, however busy that is.
		"ERL_FLAGS=+sbwt none +sbwtdcpu none +sbwtdio none",
		"RABBITMQ_SCHEDULER_BIND_TYPE=u",
		fmt.Sprintf("ERL_EPMD_PORT=%d", n.epmd),
		"ERL_EPMD_ADDRESS=127.0.0.1",
	)
	return nil
}

// Kill kills the node.
func (n *Node) Kill() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.end(killNow)
}

// Freeze suspends the node until it is killed. Its connections stay open, as those of a machine that has lost its
// power.
func (n *Node) Freeze() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return suspend(n.cmd)
}

// Stop shuts the node down.
func (n *Node) Stop() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.end(killOrderly)
}

// Up starts a stopped node again, with its data.
func (n *Node) Up() error { return n.up() }

// Restart shuts the node down and starts it again.
func (n *Node) Restart() error { return errors.Join(n.Stop(), n.up()) }

// Remove stops the node and its port mapper, and deletes its data.
func (n *Node) Remove() error {
	defer n.releasePorts()
	err := n.Kill()
	endEpmd(n.epmd)
	return errors.Join(err, os.RemoveAll(n.dir))
}

// Ctl runs rabbitmqctl on the node.
func (n *Node) Ctl(ctx context.Context, args ...string) error {
	_, err := n.ctl(ctx, args...)
	return err
}

func (n *Node) ctl(ctx context.Context, args ...string) (string, error) {
	script := filepath.Join(filepath.Dir(n.binary), "rabbitmqctl")
	cmd := exec.CommandContext(ctx, script, append([]string{"-n", n.name}, args...)...)
	cmd.Env = n.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("rabbitmqctl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

func (n *Node) end(kill func(*exec.Cmd) error) error {
	if n.cmd == nil {
		return nil
	}
	err := kill(n.cmd)
	if errors.Is(err, os.ErrProcessDone) {
		err = nil
	}
	<-n.ended
	n.cmd = nil
	return err
}

func (n *Node) up() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log = &bytes.Buffer{}
	cmd := exec.Command("sh", "-c", withManyFiles, n.binary)
	cmd.Env, cmd.Dir = n.env, n.dir
	cmd.Stdout, cmd.Stderr = n.log, n.log
	ownGroup(cmd)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start rabbitmq-server: %w", err)
	}
	n.cmd, n.ended = cmd, make(chan struct{})
	go func(ended chan struct{}) {
		defer close(ended)
		_ = cmd.Wait() // a signal ends the process, so an error is expected
	}(n.ended)
	ctx, cancel := context.WithTimeout(context.Background(), upWait)
	defer cancel()
	for !answers(n.URL) {
		select {
		case <-n.ended:
			n.cmd = nil
			return fmt.Errorf("rabbitmq-server ended at its start: %s", n.log)
		case <-ctx.Done():
			_ = n.end(killNow)
			return fmt.Errorf("rabbitmq-server does not answer after %s: %s", upWait, n.log)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// answers reports whether the node opens connections.
func answers(url string) bool {
	c, err := amqp.DialConfig(url, amqp.Config{Dial: amqp.DefaultDial(5 * time.Second)})
	if err != nil {
		return false
	}
	_ = c.Close() // the node answers
	return true
}

// endEpmd stops the port mapper that the node started. It is a daemon, not a child process.
func endEpmd(port int) {
	c, err := net.DialTimeout("tcp", fmt.Sprintf("127.0.0.1:%d", port), time.Second)
	if err != nil {
		return // the port mapper is not running
	}
	defer func() { _ = c.Close() }()
	if c.SetDeadline(time.Now().Add(5*time.Second)) != nil {
		return
	}
	if _, err := c.Write([]byte{0, 1, 'k'}); err == nil {
		_, _ = c.Read(make([]byte, 2)) // the answer "OK", or an error if the mapper has ended
	}
}
