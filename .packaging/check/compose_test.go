package check_test

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

var composeSecrets = []string{"GUESTHAND_TOKEN=the-token", "STORE_KEY=the-store-key", "REDIS_PASSWORD=the-password"}

// loadCompose reads compose.yaml as `docker compose` does, with only these variables.
func loadCompose(t *testing.T, env []string) (*types.Project, error) {
	t.Helper()
	options, err := cli.NewProjectOptions([]string{"../compose.yaml"}, cli.WithEnv(env))
	if err != nil {
		t.Fatal(err)
	}
	return options.LoadProject(t.Context())
}

func composeProject(t *testing.T) *types.Project {
	t.Helper()
	project, err := loadCompose(t, composeSecrets)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := project.ServiceNames(), []string{"host-a", "host-b", "redis"}; !slices.Equal(got, want) {
		t.Fatalf("the services are %q, want %q", got, want)
	}
	return project
}

// Compose refuses to start if a secret is unset or empty, and says what to set.
func TestComposeNamesAMissingSecret(t *testing.T) {
	for i, secret := range composeSecrets {
		name, _, _ := strings.Cut(secret, "=")
		unset := slices.Delete(slices.Clone(composeSecrets), i, i+1)
		for _, env := range [][]string{unset, append(slices.Clone(unset), name+"=")} {
			_, err := loadCompose(t, env)
			if want := name + " is missing a value: set it to"; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("with %q the error is %v, want one with %q", env, err, want)
			}
		}
	}
}

// Each service has a health check and a volume of its own, and other machines cannot reach its ports.
func TestComposeServices(t *testing.T) {
	owners := map[string]string{} // of volumes and published ports
	own := func(service, what string) {
		if other, taken := owners[what]; taken {
			t.Errorf("%s and %s share %s", service, other, what)
		}
		owners[what] = service
	}
	for name, service := range composeProject(t).Services {
		if check := service.HealthCheck; check == nil || check.Disable || len(check.Test) == 0 {
			t.Errorf("%s has no health check", name)
		}
		for _, port := range service.Ports {
			own(name, "the port "+port.Published)
			if port.HostIP != "127.0.0.1" {
				t.Errorf("%s publishes its port %d on %q, want 127.0.0.1", name, port.Target, port.HostIP)
			}
		}
		persistent := false
		for _, v := range service.Volumes {
			if v.Type == types.VolumeTypeVolume && v.Source != "" && v.Target == "/data" && !v.ReadOnly {
				own(name, "the volume "+v.Source)
				persistent = true
			} else if _, err := os.Stat(v.Source); err != nil || !v.ReadOnly {
				t.Errorf("%s mounts %s (error %v), want a read-only file of the repository", name, v.String(), err)
			}
		}
		if !persistent {
			t.Errorf("%s has no named volume at /data", name)
		}
	}
}

func TestComposeHosts(t *testing.T) {
	project := composeProject(t)
	for _, name := range []string{"host-a", "host-b"} {
		host := project.Services[name]
		for _, file := range []string{"go.mod", host.Build.Dockerfile} {
			if _, err := os.Stat(filepath.Join(host.Build.Context, file)); err != nil {
				t.Errorf("%s cannot be built: %v", name, err)
			}
		}
		if len(host.Ports) != 1 || host.Ports[0].Target != 7070 {
			t.Errorf("%s publishes %+v, want the port 7070", name, host.Ports)
		}
		if got := host.DependsOn["redis"].Condition; got != types.ServiceConditionHealthy {
			t.Errorf("%s starts on the condition %q, want a healthy Redis", name, got)
		}
		// The default drain, 30 s for the last settlements, and 30 s to close.
		if grace := host.StopGracePeriod; grace == nil || time.Duration(*grace) < (25+30+30)*time.Second {
			t.Errorf("%s is killed before it has settled: %v", name, grace)
		}
		if !host.ReadOnly || !slices.Contains(host.CapDrop, "ALL") {
			t.Errorf("%s has more rights than it needs", name)
		}
	}

	// TestContainerSamples in host/command/internal/e2e/manual runs both hosts with the settings of x-host.
	a, b := project.Services["host-a"], project.Services["host-b"]
	b.Name, b.Ports, b.Volumes = a.Name, a.Ports, a.Volumes
	if !reflect.DeepEqual(a, b) {
		t.Errorf("the hosts differ in more than their ports and volumes:\n%+v\n%+v", a, b)
	}
}

// Redis keeps its data through a restart, evicts nothing, and lets its health check log in.
func TestComposeRedis(t *testing.T) {
	redis := composeProject(t).Services["redis"]
	command := strings.Join(redis.Command, " ")
	for _, option := range []string{"--appendonly yes", "--maxmemory-policy noeviction", "--requirepass the-password"} {
		if !strings.Contains(command, option) {
			t.Errorf("the command %q lacks %s", command, option)
		}
	}
	if password := redis.Environment["REDISCLI_AUTH"]; password == nil || *password != "the-password" {
		t.Error("redis-cli does not get the password in REDISCLI_AUTH")
	}
}
