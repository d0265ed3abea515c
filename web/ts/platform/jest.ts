// Jest runs many test files in one process, each with its own globals. Timers that outlive a file keep all its memory.

interface Jest {
  isEnvironmentTornDown?(): boolean;
}

/** Jest passes this to CommonJS modules as a variable, and to ES modules in `import.meta`. */
declare const jest: Jest | undefined;

const jestObject = (): Jest | undefined => (typeof jest === 'undefined' ? (import.meta as { jest?: Jest }).jest : jest);

export const isInJest = (): boolean => jestObject() !== undefined;

/** Whether Jest has finished the test file that loaded this module. */
export const hasTestFileEnded = (): boolean => jestObject()?.isEnvironmentTornDown?.() === true;
