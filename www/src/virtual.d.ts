// Modules that the build makes.
declare module 'virtual:commands' {
  const commands: readonly { name: string; usage: string; summary: string; group: string; isWrite: boolean; isCollection: boolean }[];
  export default commands;
}
