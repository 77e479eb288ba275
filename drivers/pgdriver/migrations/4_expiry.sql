-- Each write into a bucket read all of its values, because the condition "no key, or this key" could not use the index.
-- A range of keys can. No key has 257 bytes.
CREATE OR REPLACE FUNCTION guesthand.bucket_expire(the_bucket text, the_key bytea) RETURNS void LANGUAGE sql AS $$
    WITH gone AS (
        DELETE FROM guesthand.bucket_values v
        WHERE v.bucket = the_bucket AND v.expires_at <= clock_timestamp()
            AND v.key BETWEEN coalesce(the_key, '') AND coalesce(the_key, decode(repeat('ff', 257), 'hex'))
        RETURNING octet_length(v.key) + octet_length(v.value) AS size
    ), total AS (
        SELECT count(*) AS keys, coalesce(sum(size), 0) AS bytes FROM gone
    )
    UPDATE guesthand.buckets b SET keys = b.keys - t.keys, bytes = b.bytes - t.bytes
    FROM total t WHERE b.bucket = the_bucket AND t.keys > 0
$$;
