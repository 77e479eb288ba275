package awssign

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// issuer is the endpoint of a container's credentials, and STS.
type issuer struct {
	t *testing.T

	mu   sync.Mutex
	life time.Duration // of the next credentials; 0: the endpoint fails
}

// keyFor returns an access key that shows its credentials' life.
func keyFor(life time.Duration) string { return "KEY" + life.String() }

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	if strings.HasPrefix(key, "KEY-") {
		i.t.Errorf("a request is signed with the expired %s", key)
	}
	expires := time.Now().Add(i.life).UTC().Format(time.RFC3339)
	switch {
	case strings.Contains(key, "/sts/"):
		fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`, keyFor(i.life), expires)
	case i.life == 0:
		http.Error(w, "out of order", http.StatusBadRequest) // the SDK does not repeat this status
	default:
		fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": "s", "Token": "t", "Expiration": %q}`, keyFor(i.life), expires)
	}
}

func (i *issuer) issue(life time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.life = life
}

// newIssuer makes an issuer the SDK's only source of credentials. profile is the text of the default profile.
func newIssuer(t *testing.T, profile string) *issuer {
	i := &issuer{t: t}
	s := httptest.NewServer(i)
	t.Cleanup(s.Close)
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte("[default]\n"+profile), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"ACCESS_KEY_ID": "", "SECRET_ACCESS_KEY": "", "PROFILE": "", "WEB_IDENTITY_TOKEN_FILE": "",
		"CONFIG_FILE": file, "SHARED_CREDENTIALS_FILE": os.DevNull, "EC2_METADATA_DISABLED": "true", "REGION": "eu-west-1",
		"CONTAINER_CREDENTIALS_RELATIVE_URI": "", "CONTAINER_CREDENTIALS_FULL_URI": s.URL,
		"IGNORE_CONFIGURED_ENDPOINT_URLS": "false", "ENDPOINT_URL_STS": s.URL} {
		t.Setenv("AWS_"+name, value)
	}
	return i
}

const (
	role            = "arn:aws:iam::123456789012:role/worker"
	profileWithRole = "credential_source = EcsContainer\nrole_arn = " + role
)

func TestCredentialsThatExpire(t *testing.T) {
	for name, tc := range map[string]struct{ profile, role string }{
		"container": {}, "role of the handler": {role: role}, "role of the profile": {profile: profileWithRole},
	} {
		t.Run(name, func(t *testing.T) {
			i := newIssuer(t, tc.profile)
			var k keys
			for n, step := range []struct {
				life time.Duration
				want string // a part of the access key, or of the error
			}{
				{-time.Minute, "expired at"},
				{0, "out of order"},
				{2 * time.Minute, keyFor(2 * time.Minute)},
				{3 * time.Minute, keyFor(3 * time.Minute)}, // the SDK renews them five minutes early
			} {
				i.issue(step.life)
				key, err := k.get(t.Context(), &Grant{Regions: []string{"eu-west-1"}, Role: tc.role})
				if !strings.Contains(fmt.Sprint(key.AccessKeyID, err), step.want) {
					t.Errorf("step %d: get() = %q, %v, want %q", n, key.AccessKeyID, err, step.want)
				}
			}
		})
	}
}

func TestValidCredentialsOutlastAnOutage(t *testing.T) {
	i := newIssuer(t, "")
	const life = 50 * time.Second
	var k keys
	for _, next := range []time.Duration{life, 0, 0} {
		i.issue(next)
		if key, err := k.get(t.Context(), &Grant{Regions: []string{"eu-west-1"}}); err != nil || key.AccessKeyID != keyFor(life) {
			t.Errorf("get() = %q, %v, want %s", key.AccessKeyID, err, keyFor(life))
		}
	}
}

func TestProcessRunsAgainAMinuteEarly(t *testing.T) {
	file := filepath.Join(t.TempDir(), "output")
	newIssuer(t, "credential_process = cat "+file)
	var k keys
	for _, step := range []struct {
		life time.Duration
		want string
	}{{-time.Minute, "expired at"}, {50 * time.Second, "KEY50s"}, {time.Hour, "KEY1h"}, {2 * time.Hour, "KEY1h"}} {
		output := fmt.Appendf(nil, `{"Version": 1, "AccessKeyId": %q, "SecretAccessKey": "s", "Expiration": %q}`,
			keyFor(step.life), time.Now().Add(step.life).Format(time.RFC3339))
		if err := os.WriteFile(file, output, 0o600); err != nil {
			t.Fatal(err)
		}
		key, err := k.get(t.Context(), &Grant{Regions: []string{"eu-west-1"}})
		if !strings.Contains(fmt.Sprint(key.AccessKeyID, err), step.want) {
			t.Errorf("with a life of %s, get() = %q, %v, want %q", step.life, key.AccessKeyID, err, step.want)
		}
	}
}

// Keys without an expiry can still be rotated.
func TestProcessRunsForEachRenewalOfARole(t *testing.T) {
	runs := filepath.Join(t.TempDir(), "runs")
	script := filepath.Join(t.TempDir(), "script")
	text := fmt.Appendf(nil, `echo >> %q; echo '{"Version": 1, "AccessKeyId": "KEY", "SecretAccessKey": "s"}'`, runs)
	if err := os.WriteFile(script, text, 0o600); err != nil {
		t.Fatal(err)
	}
	i := newIssuer(t, "source_profile = source\nrole_arn = "+role+"\n[profile source]\ncredential_process = sh "+script)
	i.issue(2 * time.Minute) // the SDK renews them at each use
	var k keys
	for range 2 {
		if _, err := k.get(t.Context(), &Grant{Regions: []string{"eu-west-1"}}); err != nil {
			t.Fatal(err)
		}
	}
	if lines, err := os.ReadFile(runs); err != nil || len(lines) != 2 {
		t.Errorf("the process has run %d times (%v), want 2", len(lines), err)
	}
}
