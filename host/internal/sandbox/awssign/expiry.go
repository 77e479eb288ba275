package awssign

import (
	"context"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// unexpiredCache never returns expired credentials. After a failed renewal, the SDK's cache returns the old ones in place
// of the error, and does not ask again for over a minute, even if they expire.
type unexpiredCache struct{ *aws.CredentialsCache }

func unexpired(p aws.CredentialsProvider) unexpiredCache {
	cache, ok := p.(*aws.CredentialsCache)
	if !ok {
		cache = aws.NewCredentialsCache(p)
	}
	return unexpiredCache{cache}
}

// Retrieve implements aws.CredentialsProvider.
func (c unexpiredCache) Retrieve(ctx context.Context) (aws.Credentials, error) {
	key, err := c.CredentialsCache.Retrieve(ctx)
	if err == nil && (key.Expired() || endsSoon(key)) {
		c.Invalidate() // an empty cache asks at once, and returns the error
		key, err = c.CredentialsCache.Retrieve(ctx)
	}
	if err == nil && key.Expired() {
		return aws.Credentials{}, fmt.Errorf("the credentials from %s expired at %s", key.Source, key.Expires.UTC().Format(time.RFC3339))
	}
	return key, err
}

// endsSoon reports whether a credential_process should run again, because a signed request may have to wait. The SDK renews
// all other credentials early by itself.
func endsSoon(key aws.Credentials) bool {
	return key.Source == processcreds.ProviderName && key.CanExpire && time.Until(key.Expires) < time.Minute
}

// unexpiredSource guards the credentials that sign the request for a role. A source that the SDK does not cache, such as a
// process, is still asked for each request.
func unexpiredSource(role *stscreds.AssumeRoleOptions) {
	client, ok := role.Client.(*sts.Client)
	if !ok {
		return
	}
	source := client.Options().Credentials
	retrieve := func(ctx context.Context) (aws.Credentials, error) { return unexpired(source).Retrieve(ctx) }
	role.Client = sts.New(client.Options(), func(o *sts.Options) { o.Credentials = aws.CredentialsProviderFunc(retrieve) })
}
