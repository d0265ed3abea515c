// How a test reports that this machine lacks something that it needs: `return skip(why)`.
export class Skipped {
  constructor(why) {
    this.why = why;
  }
}

export const skip = (why) => new Skipped(why);
