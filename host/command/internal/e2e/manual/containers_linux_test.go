package manual_test

import (
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

// Hosts with the configuration and the environment of each sample accept one deploy, and all of them serve it, also
// after a restart. No container engine is needed: a read-only folder stands for each container's root.
func TestContainerSamples(t *testing.T) {
	t.Parallel()
	for name, sample := range map[string]func(*testing.T) []container{
		"Docker": dockerSample, "Compose": composeSample, "Kubernetes": kubernetesSample,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var hosts []*containerHost
			for _, c := range sample(t) {
				h := c.create(t)
				h.start()
				h.expectHealthy()
				hosts = append(hosts, h)
			}
			laptop := &sitetest.Site{T: t, Dir: t.TempDir()} // without a configuration
			laptop.Write("hello.wasm", string(sitetest.Lettered(t, 'B')))
			hosts[0].call(laptop, "deploy hello.wasm")

			// In the end, the last host runs alone, so it has got the module without a restart.
			for _, h := range hosts {
				h.expectServes(laptop)
				h.process.Stop()
				h.expectUnhealthy()
			}
			for _, h := range hosts {
				h.start()
				h.expectServes(laptop)
				h.expectHealthy()
				h.process.Stop()
			}
		})
	}
}

// container is what a sample gives to one host.
type container struct {
	config      string   // the text of the configuration
	configPath  string   // where the container has that file
	volumes     []string // the folders that can be written to
	env         []string // as NAME=VALUE
	healthCheck string   // the arguments of a command of guesthand, if the sample has one
	scrapeToken string   // the token with which Prometheus reads the metrics, if the sample has one
	probe       string   // the path of a startup probe, if the sample has one
}

// secretOf stands for the random text that a user gives to a secret.
func secretOf(name string) string { return "a-random-text-for-" + name }

// imageEnv returns the variables that the Dockerfile sets.
func imageEnv(t *testing.T) []string {
	return findAll(t, packaging(t, "Dockerfile"), `^ENV (\S+)$`)
}

// dockerSample follows the command `docker run` in the Dockerfile's comment.
func dockerSample(t *testing.T) []container {
	file := packaging(t, "Dockerfile")
	run := findOne(t, file, `^#   docker run (.*\\\n.*)$`)
	c := container{
		config:     packaging(t, findOne(t, file, `install -m 644 \.packaging/(\S+) /out/config\.toml`)),
		configPath: findOne(t, file, `^COPY --from=build /out/config\.toml (\S+)$`),
		volumes:    findAll(t, run, `-v [\w-]+:(/\w+) `),
		env:        imageEnv(t),
	}
	for _, name := range findAll(t, run, `-e (\w+)`) {
		c.env = append(c.env, name+"="+secretOf(name))
	}
	return []container{c}
}

// composeSample also starts Redis, with the options of the sample. The module .packaging/check has the real loader of
// such files, and checks that the hosts differ only in their ports and volumes.
func composeSample(t *testing.T) []container {
	file := regexp.MustCompile(`\$\{(\w+):\?.*\}`).ReplaceAllString(packaging(t, "compose.yaml"), secretOf("$1"))
	shared, services, _ := strings.Cut(file, "\nservices:\n")

	var options []string
	for _, option := range findAll(t, services, `^      - --(\S+\n      - \S+)$`) {
		options = append(options, strings.Replace(option, "\n      - ", " ", 1))
	}
	redis := redistest.Start(t, options...)

	env := imageEnv(t)
	for _, variable := range findAll(t, shared, `^    ([A-Z_]+: .*)$`) {
		env = append(env, strings.Replace(variable, ": ", "=", 1))
	}
	healthCheck := strings.ReplaceAll(findOne(t, shared, `test: \["CMD", "/guesthand", "(.*)"\]`), `", "`, " ")

	var hosts []container
	for _, mounts := range findAll(t, services, `^    <<: \*host\n.*\n    volumes: (.*)$`) {
		source, target, _ := strings.Cut(findOne(t, mounts, `"\./(\S+):ro"`), ":")
		hosts = append(hosts, container{
			config:      replaceOnce(t, packaging(t, source), "redis://redis:6379", "redis://"+redis.Addr),
			configPath:  target,
			volumes:     findAll(t, mounts, `"[\w-]+:(/\w+)"`),
			env:         env,
			healthCheck: healthCheck,
		})
	}
	if len(hosts) != 2 {
		t.Fatalf("compose.yaml has %d hosts, want 2", len(hosts))
	}
	return hosts
}

func kubernetesSample(t *testing.T) []container {
	file := packaging(t, "kubernetes.yaml")
	c := container{
		config:      findOne(t, file, `(?s)^  config\.toml: \|\n(.*?)^---$`),
		configPath:  findOne(t, file, `^ +- \{ name: config, mountPath: (\S+), readOnly: true \}`) + "/config.toml",
		volumes:     findAll(t, file, `^ +- \{ name: \w+, mountPath: (\S+) \}`),
		env:         imageEnv(t),
		scrapeToken: secretOf(findOne(t, file, `- name: (\w+)\n.*\n.*key: `+findOne(t, file, `credentials: .*key: (\S+) \}`))),
		probe:       findOne(t, file, `startupProbe:\n +httpGet: \{ path: (\S+),`),
	}
	for _, name := range findAll(t, file, `^ +- name: ([A-Z_]+)\n +valueFrom:`) {
		c.env = append(c.env, name+"="+secretOf(name))
	}
	return []container{c}
}

// containerHost is a container whose files lie in a folder, and whose host listens on loopback.
type containerHost struct {
	container
	t       *testing.T
	root    *sitetest.Site
	url     string
	process *sitetest.Process
}

// create writes the container's files. It replaces only the address of the API, and the beginning of absolute paths.
func (c container) create(t *testing.T) *containerHost {
	root, address := t.TempDir(), "127.0.0.1:"+sitetest.VacantPort(t)
	h := &containerHost{container: c, t: t, root: &sitetest.Site{T: t, Dir: root}, url: "http://" + address}
	if c.healthCheck != "" {
		h.healthCheck = replaceOnce(t, c.healthCheck, "http://127.0.0.1:7070", h.url)
	}
	h.env = []string{sitetest.BeMain + "=1", loopbacktest.Record + "=" + os.Getenv(loopbacktest.Record)}
	for _, variable := range append([]string{"HOME=/", "TMPDIR=/tmp"}, c.env...) {
		h.env = append(h.env, strings.Replace(variable, "=/", "="+root+"/", 1))
	}

	for _, folder := range append([]string{filepath.Dir(c.configPath)}, c.volumes...) {
		if err := os.MkdirAll(root+folder, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	config := replaceOnce(t, c.config, `listen = "0.0.0.0:7070"`, `listen = "`+address+`"`)
	h.root.Write(c.configPath, strings.ReplaceAll(config, `= "/`, `= "`+root+"/"))
	h.chmodOutsideVolumes(0o500)
	t.Cleanup(func() { h.chmodOutsideVolumes(0o700) })
	return h
}

func (h *containerHost) chmodOutsideVolumes(mode fs.FileMode) {
	err := filepath.WalkDir(h.root.Dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if slices.Contains(h.volumes, strings.TrimPrefix(path, h.root.Dir)) {
			return fs.SkipDir
		}
		return os.Chmod(path, mode)
	})
	if err != nil {
		h.t.Fatal(err)
	}
}

// inside returns a command of guesthand that runs in the container.
func (h *containerHost) inside(args string) *exec.Cmd {
	c := h.root.Command(strings.Fields(args)...)
	c.Env = h.env
	if os.Geteuid() == 0 { // root writes everywhere, unless it gives up that right
		setpriv, err := exec.LookPath("setpriv")
		if err != nil {
			h.t.Skip("root needs setpriv for this test")
		}
		c.Path = setpriv
		c.Args = append([]string{setpriv, "--bounding-set=-dac_override"}, c.Args...)
	}
	return c
}

func (h *containerHost) start() { h.process = h.root.StartWith(h.inside("run")) }

// call runs a command outside the container, with the host's URL and API token.
func (h *containerHost) call(from *sitetest.Site, args string) string {
	h.t.Helper()
	return from.Shell("guesthand --host "+h.url+" "+args, "GUESTHAND_TOKEN="+secretOf("GUESTHAND_TOKEN"))
}

func (h *containerHost) expectServes(from *sitetest.Site) {
	h.t.Helper()
	if got := h.call(from, "send default hello --wait --timeout "+sitetest.Patience.String()); !strings.Contains(got, "version B") {
		h.t.Errorf("send --wait printed %q, want the result of the deployed module", got)
	}
}

// expectHealthy expects that the sample's check passes, and that the API refuses a client without the token.
func (h *containerHost) expectHealthy() {
	h.t.Helper()
	if h.healthCheck != "" {
		if out, err := h.inside(h.healthCheck).CombinedOutput(); err != nil {
			h.t.Errorf("the health check of a running host: %v\n%s", err, out)
		}
	}
	if h.probe != "" {
		h.expectStatus(h.probe, "", http.StatusOK)
	}
	h.expectStatus("/v1/queues", "", http.StatusUnauthorized)
	if h.scrapeToken != "" {
		h.expectStatus("/metrics", h.scrapeToken, http.StatusOK)
	}
}

func (h *containerHost) expectUnhealthy() {
	h.t.Helper()
	if h.healthCheck != "" && h.inside(h.healthCheck).Run() == nil {
		h.t.Error("the health check passes although the host has stopped")
	}
}

func (h *containerHost) expectStatus(path, token string, want int) {
	h.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: sitetest.Patience}
	req, err := http.NewRequest(http.MethodGet, h.url+path, nil)
	if err != nil {
		h.t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := client.Do(req)
	if err != nil {
		h.t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != want {
		h.t.Errorf("GET %s with the token %q = %d, want %d", path, token, res.StatusCode, want)
	}
}

func packaging(t *testing.T, file string) string {
	return string(sitetest.TreeFile(t, ".packaging/"+file))
}

// findAll returns the first group of each match in a sample. It fails the test if nothing matches.
func findAll(t *testing.T, text, pattern string) (found []string) {
	t.Helper()
	for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	if len(found) == 0 {
		t.Fatalf("the sample has nothing that matches %s", pattern)
	}
	return found
}

func findOne(t *testing.T, text, pattern string) string {
	t.Helper()
	found := findAll(t, text, pattern)
	if len(found) > 1 {
		t.Fatalf("the sample has %d matches of %s, want one", len(found), pattern)
	}
	return found[0]
}

// replaceOnce fails the test unless it replaces something, so that no host ever uses an address of the sample.
func replaceOnce(t *testing.T, text, old, replacement string) string {
	t.Helper()
	if n := strings.Count(text, old); n != 1 {
		t.Fatalf("the sample has %s %d times, want once", old, n)
	}
	return strings.Replace(text, old, replacement, 1)
}
