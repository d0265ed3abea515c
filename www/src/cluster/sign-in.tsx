// Who is asked for, where the node lets nobody in without a password.
import { useState } from 'preact/hooks';
import type { Console } from './model.js';

export const SignIn = ({ model }: { model: Console }) => {
  const [user, setUser] = useState('default');
  const [password, setPassword] = useState('');
  const { why } = model.watch.own.state.value;
  const submit = (event: Event): void => {
    event.preventDefault();
    model.signIn({ user, password });
  };
  return (
    <>
      <h1>Sign in</h1>
      <p class="soft">This node requires authentication. Use the same credentials as for redis-cli. They are kept only until you close or reload the page.</p>
      <form class="sign-in" onSubmit={submit}>
        <label>
          <span class="small soft">Username</span>
          <input class="field" required autocomplete="username" autocapitalize="off" value={user} onInput={(event) => { setUser(event.currentTarget.value); }} />
        </label>
        <label>
          <span class="small soft">Password</span>
          <input class="field" type="password" required autocomplete="current-password" value={password} onInput={(event) => { setPassword(event.currentTarget.value); }} />
        </label>
        <button type="submit" class="button">Sign in</button>
      </form>
      {why && <p class="small wrong" role="alert">{why}</p>}
    </>
  );
};
