/** Starts the transactional IDs that clients generate for producers that were not given one. */
export const anonymousTransactionPrefix = 'highwater-anonymous-';
