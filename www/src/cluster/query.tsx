// Loads data for a component, and shows why that failed.
import { useEffect, useState } from 'preact/hooks';

interface Result<T> {
  data?: T;
  error?: Error;
  isLoading: boolean;
}

/** Runs `load` whenever `inputs` change, and aborts the previous run. Old data stays until `load` reports or returns new data. */
export const useQuery = <T,>(load: (signal: AbortSignal, report: (partial: T) => void) => Promise<T>, inputs: readonly unknown[]) => {
  const [result, setResult] = useState<Result<T> & { stop?: () => void }>({ isLoading: true });
  useEffect(() => {
    const controller = new AbortController();
    const update = (change: Partial<typeof result>): void => {
      if (!controller.signal.aborted) setResult((before) => ({ ...before, ...change }));
    };
    const stop = (): void => {
      update({ isLoading: false });
      controller.abort();
    };
    update({ error: undefined, isLoading: true, stop });
    load(controller.signal, (data) => { update({ data }); }).then(
      (data) => { update({ data, isLoading: false }); },
      (error: unknown) => { update({ data: undefined, error: error as Error, isLoading: false }); },
    );
    return () => { controller.abort(); };
  }, inputs);
  return result;
};

const ADVICE: Partial<Record<string, string>> = {
  NOPERM: 'Sign in as a user who has this permission.',
  WRONGTYPE: 'The key has been replaced; refresh it.',
  CROSSSLOT: 'In cluster mode, both names need the same {hash tag}.',
};

export const Failure = ({ action, error }: { action: string; error: Error | undefined }) =>
  error ? <p class="small wrong" role="alert">Cannot {action}: {error.message.replace(/\.$/, '')}. {ADVICE[error.message.split(' ', 1)[0]!]}</p> : null;
