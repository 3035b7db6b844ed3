/** Signing in, and warnings about stale metadata or a lost feed. */
import { useEffect, useState } from 'preact/hooks';
import { savedCredentials, savePassword, saveToken } from '../api.ts';
import { findPeerConsoles } from '../core/peer-consoles.ts';
import type { FeedStatus } from '../feed-stream.ts';
import { store } from '../store.ts';
import { Field, formValues } from './forms.tsx';
import { Problem, WithGuideLink } from './layout.tsx';

const redirectAfterMs = 10_000;

export function SignIn() {
  const rejected = savedCredentials();
  const { feed } = store;
  const signIn = (form: HTMLFormElement): void => {
    const { user = '', password = '', token = '' } = formValues(form);
    if (token === '') savePassword(user, password);
    else saveToken(token);
    location.reload();
  };
  return (
    <form
      class="panel sign-in"
      onSubmit={(event) => {
        event.preventDefault();
        signIn(event.currentTarget);
      }}
    >
      <h1>Sign in</h1>
      <Field label="User">
        <input name="user" autocomplete="username" />
      </Field>
      <Field label="Password">
        <input name="password" type="password" autocomplete="current-password" />
      </Field>
      <Field label="Token" hint="Alternatively, one from your OIDC provider or the tokens file.">
        {/* Other characters make `fetch` fail locally, so this form would never reappear. */}
        <input
          name="token"
          type="password"
          autocomplete="off"
          pattern="[ -~]*"
          title="A token consists of printable ASCII characters."
        />
      </Field>
      {rejected && (
        <Problem
          text={`The ${rejected} was rejected.${feed.kind === 'lost' ? ` Reason: ${feed.reason}.` : ''}`}
        />
      )}
      <button type="submit" class="primary">
        Sign in
      </button>
    </form>
  );
}

export function ConnectionBanner() {
  const { feed, cluster } = store;
  if (feed.kind === 'lost' && store.isFeedLost)
    return feed.status === 401 ? null : <LostFeed {...feed} />;
  if (cluster.fork !== undefined)
    return (
      <p class="banner">
        <span>
          <WithGuideLink text={cluster.fork} />
        </span>
      </p>
    );
  if (store.isHealthKnown || cluster.timestampMs === 0) return null;
  return (
    <p class="banner">
      Node {cluster.node} has lost contact with the controllers. The quorum may be lost. Leaders,
      ISRs and broker states are as last known.
    </p>
  );
}

/** Links to other consoles and, unless the user opts out, redirects to a reachable one. */
function LostFeed({ reason, status, sinceMs }: Extract<FeedStatus, { kind: 'lost' }>) {
  const [isStaying, setStaying] = useState(false);
  const { cluster, controls } = store;
  const lostMs = Date.now() - sinceMs;
  const { links, areReachable } = findPeerConsoles(cluster, location.host);
  const target = areReachable && !isStaying && controls.nodes.length === 0 ? links[0] : undefined;
  const secondsLeft = Math.max(0, Math.ceil((redirectAfterMs - lostMs) / 1_000));
  useEffect(() => {
    if (target && secondsLeft === 0) location.assign(`${target.url}/${location.hash}`);
  }, [target?.url, secondsLeft]);
  const subject = cluster.node === 0 ? 'The node' : `Node ${cluster.node}`;
  const problem = status === undefined ? 'is unreachable' : 'is not sending updates';
  return (
    <p class="banner">
      <span>
        {`${subject} ${problem}: ${reason}. Showing data from ${Math.round(lostMs / 1_000)} s ago; retrying. `}
        {target && `Switching to node ${target.id} in ${secondsLeft} s.`}
      </span>
      {links.map(({ id, url }) => (
        <a key={id} href={`${url}/${location.hash}`}>
          Console of node {id}
        </a>
      ))}
      {target && (
        <button type="button" onClick={() => setStaying(true)}>
          Stay here
        </button>
      )}
    </p>
  );
}
