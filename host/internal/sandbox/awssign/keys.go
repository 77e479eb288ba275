package awssign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// keys finds the host's credentials. The SDK keeps and renews them, but it reads the access keys in its shared files only once.
type keys struct {
	mu       sync.Mutex
	provider aws.CredentialsProvider // nil until the SDK's configuration could be read
	files    string                  // the text of the shared files if provider has its keys from them, else ""
}

func (k *keys) get(ctx context.Context, g *Grant) (aws.Credentials, error) {
	provider, err := k.load(ctx, g)
	if err != nil {
		return aws.Credentials{}, err
	}
	key, err := provider.Retrieve(ctx)
	if _, ofProcess := errors.AsType[*processcreds.ProviderError](err); ofProcess {
		// The SDK's error quotes the output, and the guest will read it.
		return key, errors.New("the profile's credential_process failed, or printed no valid credentials")
	}
	return key, err
}

func (k *keys) load(ctx context.Context, g *Grant) (aws.CredentialsProvider, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.provider != nil && (k.files == "" || k.files == sharedFiles()) {
		return k.provider, nil
	}
	files := sharedFiles()
	cfg, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(g.Profile),
		config.WithDefaultRegion(g.Regions[0]), config.WithAssumeRoleCredentialOptions(unexpiredSource))
	switch {
	case err == nil && hasKeysInFiles(cfg):
		k.files = files
	case k.provider != nil:
		// The last keys stay while a file is being replaced. Without keys, the SDK would turn to the machine's role.
		return k.provider, nil
	case err != nil:
		return nil, err
	}
	k.provider = unexpired(cfg.Credentials)
	if g.Role != "" {
		named := func(o *stscreds.AssumeRoleOptions) { o.RoleSessionName = "guesthand" }
		k.provider = unexpired(stscreds.NewAssumeRoleProvider(sts.NewFromConfig(cfg), g.Role, named, unexpiredSource))
	}
	return k.provider, nil
}

// sharedFiles returns the text of AWS's shared files. A file that cannot be read counts as empty, as it does for the SDK.
func sharedFiles() string {
	credentials, _ := os.ReadFile(cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename()))
	profiles, _ := os.ReadFile(cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()))
	return string(credentials) + string(profiles)
}

// hasKeysInFiles reports whether the chosen profile has access keys, or the profile from which it assumes its role.
func hasKeysInFiles(cfg aws.Config) bool {
	for _, source := range cfg.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			for profile.Source != nil {
				profile = *profile.Source
			}
			return profile.Credentials.HasKeys()
		}
	}
	return false
}

// maxError is the largest body of an error, in bytes. That of a cancelled DynamoDB transaction can have 4 MB of items.
const maxError = 8 << 20

// redact takes the credentials out of an error. If AWS refuses a signature or a token, it quotes the request: as text,
// and S3 also byte by byte.
func redact(res *http.Response, key aws.Credentials) error {
	if res.StatusCode < http.StatusBadRequest {
		return nil
	}
	var pairs []string
	for _, secret := range []string{key.SessionToken, key.AccessKeyID} {
		if len(secret) < 16 { // no key of AWS, and a word such as "test" occurs in any text
			continue
		}
		inJSON := strings.ReplaceAll(secret, "/", `\/`)
		for _, form := range []string{secret, inJSON, url.QueryEscape(secret), fmt.Sprintf("% x", secret)} {
			pairs = append(pairs, form, "[redacted]")
		}
	}
	hide := strings.NewReplacer(pairs...)
	for _, values := range res.Header {
		for i := range values {
			values[i] = hide.Replace(values[i])
		}
	}
	data, err := io.ReadAll(io.LimitReader(res.Body, maxError+1))
	if err := errors.Join(err, res.Body.Close()); err != nil {
		return err
	}
	if len(data) > maxError {
		return fmt.Errorf("the server answered %d with more than %d bytes", res.StatusCode, maxError)
	}
	text := hide.Replace(string(data))
	if text != string(data) {
		res.ContentLength = int64(len(text))
		res.Header.Set("Content-Length", strconv.Itoa(len(text)))
		res.Header.Del("X-Amz-Crc32") // DynamoDB's checksum of the body
	}
	res.Body = io.NopCloser(strings.NewReader(text))
	return nil
}
