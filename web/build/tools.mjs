// The tools that the build needs: installs those that it can, and says how to get the others.
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { BuildError, log, run, WEB } from './progress.mjs';

const TARGET = 'wasm32-unknown-unknown';

const readJson = (...parts) => JSON.parse(readFileSync(path.join(WEB, ...parts), 'utf8'));

/** Checks for Rust, and adds the wasm target. Otherwise the build would fail only after compiling its own program. */
export const ensureRust = async () => {
  const [, version] = /^channel = "(.*)"/m.exec(readFileSync(path.join(WEB, '../rust-toolchain.toml'), 'utf8'));
  let libraries;
  try {
    await run('cargo', ['--version'], { capture: true });
    libraries = await run('rustc', ['--print', 'target-libdir', '--target', TARGET], { capture: true });
  } catch (error) {
    const remedy =
      error.cause?.code === 'ENOENT'
        ? 'Install it from https://rustup.rs, make sure that cargo and rustc are on PATH'
        : `Run \`rustup toolchain install ${version} --target ${TARGET}\``;
    throw new BuildError(`this package is compiled from source and needs Rust ${version} (${error.message}). ${remedy}, and try again.`);
  }
  if (existsSync(libraries)) return;
  log(`adding the Rust target ${TARGET}`);
  // The check below also covers a rustup that succeeds, but does not manage the rustc on PATH.
  await run('rustup', ['target', 'add', TARGET]).catch((error) => log(error.message));
  if (existsSync(libraries)) return;
  throw new BuildError(
    `the Rust target ${TARGET} is not installed. Run \`rustup target add --toolchain ${version} ${TARGET}\`. ` +
      `If Rust came from a package manager, install that target's standard library with it, or use https://rustup.rs instead.`,
  );
};

/** Runs npm in the package's directory. It inherits the calling npm's options, so those that redirect it are reset. */
export const npm = (args, options) => {
  const platform = [`--os=${process.platform}`, `--cpu=${process.arch}`];
  const all = [...args, ...platform, '--global=false', '--location=project', '--force=false', '--ignore-scripts'];
  // On Windows npm is a batch file.
  return process.platform === 'win32' ? run('cmd.exe', ['/d', '/c', 'npm', ...all], options) : run('npm', all, options);
};

/** Installs the development dependencies, unless each is there in its pinned version. */
export const ensureNodeModules = async () => {
  const isInstalled = ([name, version]) =>
    existsSync(path.join(WEB, 'node_modules', name, 'package.json')) && readJson('node_modules', name, 'package.json').version === version;
  if (Object.entries(readJson('package.json').devDependencies).every(isInstalled)) return;
  log('installing the build tools');
  await npm(['ci', '--include=dev', '--include=optional', '--package-lock', '--no-dry-run', '--no-json', '--no-audit', '--no-fund']);
};
