-- deferred is the delivery in which the handler has asked for a delay. Every later claim ends its effect, also one of an older host.
ALTER TABLE guesthand.messages ADD COLUMN deferred integer;

-- This index is empty unless handlers delay messages.
CREATE INDEX messages_deferred ON guesthand.messages (
    queue,
    (CASE WHEN headers -> 'Guesthand-Priority' ? 'high' THEN 0 WHEN headers -> 'Guesthand-Priority' ? 'low' THEN 2 ELSE 1 END),
    run_at, entry
) WHERE worker IS NULL AND deferred = claims;
