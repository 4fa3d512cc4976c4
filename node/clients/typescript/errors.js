// What can go wrong. The types in index.d.ts say what each error means.

export class StarlingError extends Error {
  constructor(message, fields) {
    super(message);
    this.name = new.target.name;
    Object.assign(this, fields);
  }
}

export class NotFound extends StarlingError {}
export class Conflict extends StarlingError {}
export class Locked extends StarlingError {}
export class LockLost extends StarlingError {}
export class Refused extends StarlingError {}
export class Unavailable extends StarlingError {}
