-- A message's level is 0 (high), 1 (normal) or 2 (low). Older hosts go on reading all levels through messages_waiting.
-- Newer ones read only the level 1 there, and skip the others within the index.
DROP INDEX guesthand.messages_waiting;
CREATE INDEX messages_waiting ON guesthand.messages (
    queue, run_at, entry,
    (CASE WHEN headers -> 'Guesthand-Priority' ? 'high' THEN 0 WHEN headers -> 'Guesthand-Priority' ? 'low' THEN 2 ELSE 1 END)
) WHERE worker IS NULL AND subqueue IS NULL;

-- This index is empty unless priorities are used. Its condition on subqueue is written differently, so that the planner
-- cannot choose messages_waiting for its queries.
CREATE INDEX messages_levels ON guesthand.messages (
    queue, (headers -> 'Guesthand-Priority' ? 'high'), run_at, entry
) WHERE worker IS NULL AND headers -> 'Guesthand-Priority' ?| '{high,low}' AND coalesce(subqueue, '') = '';
